//! `gossip demo --keep`: keeps the cluster running under load after the demo, so that users can inspect it.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_cli_common::exit::Failure;
use gossip_cli_common::task;
use gossip_mesh::{BoxError, Mesh};
use tokio::time::sleep;

use crate::phases::Demo;
use crate::work::SKILL;

const PACE: Duration = Duration::from_secs(2);

/// The running cluster. Dropping it stops all members.
pub struct Kept {
    /// The address of a member.
    pub contact: SocketAddr,
    /// The label of the cluster.
    pub cluster: String,
    demo: Demo,
}

impl Kept {
    pub(crate) fn new(demo: Demo) -> Result<Self, Failure> {
        Ok(Self { contact: demo.fleet.mesh(0)?.local_addr(), cluster: demo.fleet.config.cluster.clone(), demo })
    }

    /// Generates activity indefinitely: runs a worker that always fails, contends for a lock and holds repeated votes.
    ///
    /// # Errors
    /// If a member no longer runs.
    pub async fn work(self) -> Result<Infallible, Failure> {
        let seats = self.demo.seats()?;
        let fails = |_| async { Err::<String, BoxError>("this worker is broken on purpose".into()) };
        seats[0].work(SKILL, 2, fails).map_err(Failure::failed)?;
        for mesh in &seats[..3] {
            let mesh = mesh.clone();
            task::spawn(async move {
                while let Ok(_held) = mesh.lock("deploy").await {
                    sleep(PACE).await;
                }
            });
        }
        let mut round = 0_u64;
        loop {
            round += 1;
            // If a vote fails, for example after a system suspend, continue with the next one.
            _ = vote(&seats, round).await;
            sleep(PACE / 4).await;
        }
    }
}

async fn vote(seats: &[Mesh], round: u64) -> Result<(), BoxError> {
    let id = seats[0].committee().propose(&format!("Release version 1.{round}"), 75, PACE * 30).await?;
    for (mesh, number) in seats.iter().zip(round..) {
        sleep(PACE).await;
        let is_yes = number % 5 != 2;
        mesh.committee()
            .vote(id, is_yes, if is_yes { "the tests pass" } else { "the release notes are missing" })
            .await?;
    }
    Ok(())
}
