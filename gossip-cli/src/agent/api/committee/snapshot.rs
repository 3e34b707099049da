//! Saves and restores snapshots.

use gossip_api::current::{RestoreSnapshot, SnapshotRestored};
use gossip_mesh::committee::Snapshot;
use hyper::body::Bytes;

use crate::agent::api::error::ApiError;
use crate::agent::api::http::answer::Answer;
use crate::agent::api::http::pipe::pipe;
use crate::agent::api::http::request::Body;
use crate::agent::api::names::{member_named, names_of};
use crate::agent::api::state::State;
use crate::agent::blocking::unblock;

/// Length of the pieces in which a snapshot is sent.
const PIECE: usize = 256 << 10;

pub(crate) async fn save(state: &State, force: bool) -> Result<Answer, ApiError> {
    let turn = state.uploads.admit_snapshot().await?;
    let snapshot = if force { state.mesh.force_save_snapshot().await? } else { state.mesh.save_snapshot().await? };
    let is_partial = snapshot.is_partial;
    let is_confirmed = snapshot.committee.as_ref().is_none_or(|committee| committee.is_confirmed);
    let encoded = unblock(move || snapshot.to_bytes()).await;
    let mut rest = Bytes::from(encoded.ok_or_else(|| ApiError::failed("the snapshot could not be encoded"))?);

    let (sender, pieces) = pipe(1);
    crate::task::spawn(async move {
        while !rest.is_empty() && sender.send(rest.split_to(PIECE.min(rest.len()))).await {}
        drop(turn);
    });
    Ok(Answer::Snapshot { pieces, is_confirmed, is_partial })
}

pub(crate) async fn restore(
    state: &State,
    request: RestoreSnapshot,
    body: &mut Body,
) -> Result<SnapshotRestored, ApiError> {
    let turn = state.uploads.admit_snapshot().await?;
    body.enable_stall_timeout();
    let bytes = body.read(None, |max| Some(too_long(max))).await?;
    let read = unblock(move || Snapshot::from_bytes(&bytes)).await;
    let read = read.ok_or_else(|| ApiError::failed("the snapshot could not be read"))?;
    let snapshot = read.map_err(|error| ApiError::input(format!("nothing was restored: {error}")))?;
    if snapshot.committee.is_none() && !request.seat.is_empty() {
        return Err(ApiError::input("nothing was restored: seats were specified, but the snapshot has no committee"));
    }
    let seats =
        request.seat.iter().map(|name| Ok(member_named(state, name)?.1)).collect::<Result<Vec<_>, ApiError>>()?;

    // A restore that has begun goes on if its client leaves.
    let mesh = state.mesh.clone();
    let restoring = tokio::spawn(async move {
        let _turn = turn;
        let seats = Some(&seats[..]).filter(|seats| !seats.is_empty());
        if request.force {
            mesh.force_restore_snapshot(snapshot, seats).await
        } else {
            mesh.restore_snapshot(snapshot, seats).await
        }
    });
    let restored = restoring.await.map_err(|_| ApiError::failed("the restore ended unexpectedly"))??;
    tracing::warn!("restored a snapshot with {} shared and {} agreed keys", restored.shared_keys, restored.agreed_keys);

    let mut answer = SnapshotRestored::default();
    answer.shared_keys = restored.shared_keys as u64;
    answer.expired_keys = restored.expired_keys as u64;
    answer.agreed_keys = restored.agreed_keys as u64;
    state.handle.inspect(|node, _| {
        answer.seats = names_of(&node.members(), &restored.seats);
        answer.missing_seats = names_of(&node.members(), &restored.missing_seats);
    });
    Ok(answer)
}

fn too_long(max: usize) -> ApiError {
    ApiError::input(format!("nothing was restored: the snapshot is larger than {max} bytes"))
        .with_status(hyper::StatusCode::PAYLOAD_TOO_LARGE)
        .hint(
            "the limit is 1 MiB on an HTTP port and 2 GiB on the agent's socket; `Mesh::restore_snapshot` has no limit",
        )
}
