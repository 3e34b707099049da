//! Timeouts that keep tests on real sockets independent of the speed of the machine.

use std::time::Duration;

use gossip_core::Config;
use gossip_udp::Options;

/// Time limit for each wait in a test. It only serves to catch a hang.
pub const LIMIT: Duration = Duration::from_secs(180);

/// Raises the timeouts whose expiry fails an operation or declares a member down. Retry intervals are unchanged.
pub fn relaxed(mut config: Config) -> Config {
    // These expire before the test does, so that the node's own error is reported.
    config.membership.join_timeout = LIMIT / 2;
    config.membership.leave_timeout = LIMIT / 2;
    config.membership.suspicion.patience = LIMIT / 2;
    config.direct.timeout = LIMIT / 2;
    config
}

/// Raises the timeouts of TCP connections.
pub fn relax_streams(options: &mut Options) {
    options.stream.dial_timeout = LIMIT / 2;
    options.stream.handshake_timeout = LIMIT / 2;
    options.stream.frame_timeout = LIMIT / 2;
    options.stream.write_timeout = LIMIT / 2;
}

/// Restores fast failure detection, for a test that waits until a member is down.
///
/// On an overloaded machine, a live member may then be declared down briefly. The test has to tolerate that.
pub fn detect_failures_quickly(config: &mut Config) {
    config.membership.suspicion = Config::local().membership.suspicion;
}
