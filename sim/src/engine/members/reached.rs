//! Coverage counters for rare situations. A situation that no run reaches is untested, however many seeds pass.

/// The prefix of the coverage metrics.
pub(crate) const REACHED: &str = "reached.";

macro_rules! situations {
    ($($situation:ident = $name:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(in crate::engine) enum Reached {
            $($situation,)*
        }

        impl Reached {
            /// All situations, with their metrics.
            pub(super) const ALL: &[(Self, &str)] = &[$((Self::$situation, concat!("reached.", $name)),)*];
        }
    };
}

situations! {
    LateJoin = "late_join",
    SlowLookup = "slow_lookup",
    OwnContact = "restart_as_own_contact",
    Command = "founding_command",
    Declaration = "declaration",
    Diskless = "start_without_disk",
    SharedHost = "start_on_shared_host",
    Zone = "start_in_zone",
    Script = "script",
    Stop = "stop",
    StopOfSeveral = "stop_of_several",
    StopOfAll = "stop_of_all",
    StopWhileJoining = "stop_while_joining",
    StopOfSeat = "stop_of_seat",
    Rollout = "rollout",
    NewAddress = "new_address",
    NewName = "new_name",
    KeyAtReady = "key_checked_at_ready",
    KeyAtStop = "key_at_stop",
    MessageAtStop = "message_at_stop",
    AcceptedInStop = "call_accepted_during_stop",
    RefusedInStop = "call_refused_during_stop",
    TaskAtStop = "task_at_stop",
    LockInRollout = "lock_in_rollout",
    OwedKeys = "owed_keys",
    OwedMessages = "owed_messages",
    OwedTasks = "owed_tasks",
    OwedResult = "owed_last_result",
    OwedSeat = "owed_seat",
    CommitteeLost = "committee_lost",
    Failed = "task_failed_with_cause",
    Lost = "task_lost_with_cause",
    DrainedRun = "run_outlasts_drain",
    StrayRun = "run_for_cut_off_stand_in",
    RunWithoutNetwork = "run_without_network",
    DelayedStart = "start_after_delay",
    // A run that reaches one of the following is counted even if it has no operation.
    Sleep = "sleep",
    SlowSync = "slow_sync",
    HungDisk = "hung_disk",
    OldCopy = "old_copy_of_disk",
    WrongDate = "date_wrong_by_days",
    LongTransfer = "state_in_many_pieces",
    HistoryDiffers = "history_reported",
    ResultForgotten = "result_forgotten",
    ResultPushedOut = "result_pushed_out",
    StaleCopy = "copy_of_forgotten_task",
    PermitDeleted = "permit_deleted",
    LongWait = "task_older_than_horizon",
    Cancelled = "task_cancelled",
    Expired = "task_expired",
    SameKey = "idempotency_key_repeated",
    KeyExpiredAway = "key_expired_in_absence",
    Vote = "vote",
    Undelivered = "direct_message_undelivered",
    ReadOfDeleted = "deleted_agreed_key_read",
    WaiterServed = "waiter_served",
    KeyAfterLostDisk = "key_checked_after_lost_disk",
    Restore = "snapshot_restored",
    RestoreWithoutMajority = "snapshot_restored_without_majority",
}
