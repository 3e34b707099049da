//! Runs the member until its standard input ends.
//!
//! ```text
//! cargo run -p gossip-example-member -- embedded 127.0.0.1:7001 KEYRING_FILE 127.0.0.1:7946
//! ```

use gossip_core::Keyring;
use gossip_example_member::{Driver, Result};

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, bind, keyring, contact] = &args[..] else {
        return Err("usage: NAME ADDRESS KEYRING_FILE CONTACT".into());
    };
    let keyring = Keyring::parse(&std::fs::read_to_string(keyring)?)?;
    let mut driver = Driver::start(name, bind.parse()?, keyring, contact)?;
    println!("{name} runs; Ctrl-D makes it leave");

    let input = std::thread::spawn(|| std::io::stdin().lines().count());
    while !input.is_finished() {
        if !driver.turn()? {
            return Err("another member has taken this name".into());
        }
    }
    driver.leave();
    while driver.turn()? {}
    Ok(())
}
