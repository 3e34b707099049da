//! Runs the sensor on this machine.
//!
//! ```text
//! cargo run -p gossip-example-smoltcp -- sensor-1 127.0.0.1:7001 KEYRING_FILE 127.0.0.1:7946
//! ```

use gossip_core::Keyring;
use gossip_example_smoltcp::{Result, host};

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, bind, keyring, contact] = &args[..] else {
        return Err("usage: NAME ADDRESS KEYRING_FILE CONTACT".into());
    };
    let keyring = Keyring::parse(&std::fs::read_to_string(keyring)?)?;
    println!("{name} runs; try `gossip set sensor/command on`, and `gossip get sensor/state`");
    host::run(name, bind.parse()?, keyring, contact.parse()?, || true)
}
