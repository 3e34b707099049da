//! A callback interface for logging key changes without a queue or a task.

use std::task::Waker;

use gossip_core::kv::KvEvent;

/// Gets each change of a key while the node is locked. Its methods must be quick, and must not use the node's handle.
/// The wakers that they add to `woken` are woken after the lock is released.
pub trait KeyRecorder: Send + Sync {
    /// Records a change.
    fn handle_change(&self, change: &KvEvent, woken: &mut Vec<Waker>);

    /// Records that the node has dropped this many changes.
    fn handle_loss(&self, missed: u64, woken: &mut Vec<Waker>);

    /// Records that the node is closed.
    fn handle_close(&self, woken: &mut Vec<Waker>);
}
