//! Fuzz target for `gossip-collections`. Each type is compared with the standard library or with a simple model.

mod containers;
mod numbers;
mod reassembly;

use crate::input::Input;

/// Takes the input as operations on one of the crate's types.
///
/// # Panics
/// If an operation has another result than on the model.
pub fn collections(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    if input.escape() {
        return reassembly::flood(&mut input);
    }
    let checks = [
        containers::map,
        containers::set,
        containers::queue,
        containers::vector,
        containers::table,
        containers::sorting,
        numbers::varints,
        numbers::cursor,
        numbers::backoffs,
        numbers::bucket,
        reassembly::reassembly,
    ];
    checks[input.below(checks.len())](&mut input);
}
