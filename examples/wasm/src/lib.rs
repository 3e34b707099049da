//! The simulator as a WebAssembly module. It imports nothing: no clock, no random numbers and no I/O.
//!
//! The host and the module exchange UTF-8 text through one buffer. `compare.mjs` is a host for Node.js.

use std::cell::RefCell;
use std::error::Error;
use std::panic;

use gossip_sim::{Report, Scenario, weather};

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Returns the address of the buffer. It is valid until a call changes the buffer.
#[unsafe(no_mangle)]
pub extern "C" fn buffer_address() -> *mut u8 {
    BUFFER.with_borrow_mut(Vec::as_mut_ptr)
}

/// Returns the length of the buffer in bytes.
#[unsafe(no_mangle)]
pub extern "C" fn buffer_length() -> usize {
    BUFFER.with_borrow(Vec::len)
}

/// Makes room for a text of the host.
#[unsafe(no_mangle)]
pub extern "C" fn allocate_buffer(length: usize) {
    BUFFER.set(vec![0; length]);
}

/// Puts a random scenario of whole members into the buffer, as `gossip sim weather --members` draws it.
#[unsafe(no_mangle)]
pub extern "C" fn draw_members(seed: u64) {
    reply(&weather::draw_members(seed));
}

/// Runs the scenario in the buffer, and replaces it with the report in JSON.
///
/// After an error it returns false, and after a panic the module traps. The buffer then holds the message.
#[unsafe(no_mangle)]
pub extern "C" fn run_scenario(seed: u64) -> bool {
    panic::set_hook(Box::new(|panic| reply(panic)));

    let outcome = simulate(&BUFFER.take(), seed);
    match &outcome {
        Ok(report) => reply(&report.to_json()),
        Err(error) => reply(error),
    }
    outcome.is_ok()
}

fn simulate(text: &[u8], seed: u64) -> Result<Report, Box<dyn Error>> {
    let scenario = Scenario::parse(str::from_utf8(text)?, "the buffer")?;
    let report = gossip_sim::run(&scenario, seed, &mut |_| ())?;
    Ok(Report::new(&scenario, vec![report]))
}

fn reply(text: &impl ToString) {
    BUFFER.set(text.to_string().into_bytes());
}
