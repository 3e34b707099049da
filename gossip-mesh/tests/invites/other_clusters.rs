//! A member's data stays in its cluster, while every legitimate change of keys passes.

use std::fs;

use gossip_mesh::access::{Admin, Change};
use gossip_mesh::internal::BuilderExt as _;
use gossip_mesh::secrets::{KeyPair, Keyring};
use gossip_mesh::testing::Network;
use gossip_mesh::{BoxError, Builder, Bytes, Cause, Invite};
use tempfile::TempDir;

const MISSING: Option<Cause> = Some(Cause::MissingKey);
const UNRELATED: Option<Cause> = Some(Cause::UnrelatedKey);

/// Each number stands for a key, and 0 for the line `unsealed`.
fn keyring(lines: &[u8]) -> Keyring {
    let keys: Vec<_> = lines.iter().map(|line| (*line != 0).then_some([*line; 32])).collect();
    Keyring::from_keys(keys.iter().map(Option::as_ref)).unwrap()
}

fn admin(number: u8) -> Admin {
    Admin::new(KeyPair::new(&[number; 32]), "")
}

/// The invite with which an admin founds or adopts the cluster that has this key.
fn founding(number: u8, key: u8) -> Invite {
    admin(number).found(&[key; 32], &[number + 100; 32], 1_800_000_000_000).into()
}

type Simulated = Builder<gossip_mesh::testing::Simulated>;

struct Machine {
    net: Network,
    folder: TempDir,
}

impl Machine {
    fn new(net: &Network) -> Self {
        Self { net: net.clone(), folder: tempfile::tempdir().unwrap() }
    }

    fn member(&self) -> Simulated {
        self.net.member("a").data_dir(self.folder.path())
    }

    /// No lines mean no keyring.
    fn with_keys(&self, lines: &[u8]) -> Simulated {
        if lines.is_empty() { self.member().insecure() } else { self.member().keyring(keyring(lines)) }
    }
}

/// Starts and stops a member, and returns why it was refused.
async fn refusal(builder: Simulated) -> Option<Cause> {
    match builder.start().await {
        Ok(member) => {
            member.sleep(crate::S).await;
            member.leave().await;
            None
        }
        Err(error) => {
            assert!(error.to_string().contains(".force()"), "{error}");
            error.cause
        }
    }
}

#[test]
fn restart_needs_a_related_keyring_or_one_forced_start() {
    let cases: [(&[u8], &[u8], _); 13] = [
        (&[], &[1], None),
        (&[0], &[1], None),
        (&[1], &[2, 1], None),
        (&[2, 1], &[2], None),
        (&[1], &[0, 1], None),
        (&[1, 0], &[0], None),
        (&[0, 1], &[], None),
        (&[1], &[], MISSING),
        (&[1], &[0], MISSING),
        (&[1, 0], &[], MISSING),
        (&[1], &[2], UNRELATED),
        (&[1], &[2, 0], UNRELATED),
        (&[1, 0], &[2, 0], UNRELATED),
    ];
    Network::check(1, async |net| {
        for (before, after, expected) in cases {
            let machine = Machine::new(&net);
            assert_eq!(refusal(machine.with_keys(before)).await, None);
            assert_eq!(refusal(machine.with_keys(after)).await, expected, "{before:?} to {after:?}");
            if expected.is_some() {
                assert_eq!(refusal(machine.with_keys(before)).await, None, "a refusal changes nothing");
                assert_eq!(refusal(machine.with_keys(after).force()).await, None);
                assert_eq!(refusal(machine.with_keys(after)).await, None, "{before:?} to {after:?}");
            }
        }
        Ok(())
    });
}

#[test]
fn running_member_keeps_its_data_from_another_cluster_and_records_a_rotation() {
    Network::check(1, async |net| {
        let other = net.member("other").keyring(keyring(&[9])).start().await?;
        let machine = Machine::new(&net);
        let a = machine.with_keys(&[1]).force().start().await?;
        a.keys("").set("password", Bytes::from("secret")).await?;

        assert_eq!(a.set_keyring(keyring(&[9])).unwrap_err().cause, UNRELATED);
        assert_eq!(a.set_keyring(keyring(&[0])).unwrap_err().cause, MISSING);
        assert_eq!(a.set_invite(&founding(1, 9)).await.unwrap_err().cause, UNRELATED);
        a.set_keyring(keyring(&[2, 1]))?;
        a.set_keyring(keyring(&[2]))?;
        net.sleep(10 * crate::S).await;
        a.leave().await;

        assert_eq!(refusal(machine.with_keys(&[1])).await, UNRELATED);
        assert_eq!(refusal(machine.with_keys(&[2])).await, None);
        assert_eq!(other.keys("").get("password")?, None);

        let _moved = machine.with_keys(&[9]).force().start().await?;
        net.until(|| other.keys("").get("password").is_ok_and(|value| value.is_some())).await;
        Ok(())
    });
}

#[test]
fn admin_must_adopt_the_present_key() {
    Network::check(1, async |net| {
        let machine = Machine::new(&net);
        assert_eq!(refusal(machine.with_keys(&[1])).await, None);
        assert_eq!(refusal(machine.member().invite(founding(1, 9))).await, UNRELATED);

        let a = machine.member().invite(founding(1, 1)).start().await?;
        a.ready().await?;
        a.change_access(admin(1).change(&a.access_view()?, Change::Rotate, &[2; 32], 1_800_000_001_000)?).await?;
        let later: Invite = admin(1).invite(&a.access_view()?, None, &[7; 32])?.into();
        a.set_invite(&later).await?;
        assert_eq!(a.set_invite(&founding(2, 9)).await.unwrap_err().cause, UNRELATED);
        a.leave().await;

        assert_eq!(refusal(machine.member().invite(later.clone())).await, None);
        assert_eq!(refusal(machine.member().invite(founding(2, 9))).await, UNRELATED);
        assert_eq!(refusal(machine.with_keys(&[9])).await, UNRELATED);
        assert_eq!(refusal(machine.with_keys(&[])).await, MISSING);
        assert_eq!(refusal(machine.member().invite(founding(2, 2))).await, None);

        assert_eq!(refusal(machine.with_keys(&[9]).force()).await, None);
        assert_eq!(refusal(machine.with_keys(&[9])).await, None);
        assert_eq!(refusal(machine.member().invite(later)).await, UNRELATED);
        Ok(())
    });
}

#[test]
fn mark_of_version_0_1_8_needs_some_key_and_then_that_one() {
    Network::check(1, async |net| {
        let machine = Machine::new(&net);
        assert_eq!(refusal(machine.with_keys(&[1])).await, None);
        fs::write(machine.folder.path().join("encrypted"), "")?;

        assert_eq!(refusal(machine.with_keys(&[])).await, MISSING);
        assert_eq!(refusal(machine.with_keys(&[2])).await, None);
        assert_eq!(refusal(machine.with_keys(&[1])).await, UNRELATED);
        Ok::<(), BoxError>(())
    });
}

#[test]
fn local_key_counts_as_none() {
    Network::check(1, async |net| {
        let machine = Machine::new(&net);
        assert_eq!(refusal(machine.member().local_keyring(keyring(&[1]))).await, None);
        assert!(!machine.folder.path().join("encrypted").exists());

        assert_eq!(refusal(machine.with_keys(&[2])).await, None);
        assert_eq!(refusal(machine.member().local_keyring(keyring(&[1]))).await, MISSING);
        Ok(())
    });
}
