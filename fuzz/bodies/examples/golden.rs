//! Writes the packets in the corpus of the target `decode` as golden packets to a folder, so that another decoder can read
//! them and compare: `cargo run -p gossip-fuzz-bodies --example golden -- FOLDER`.

#[path = "../../../gossip-core/tests/vectors/meaning.rs"]
mod meaning;

use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::path::Path;
use std::{env, fs, io};

use gossip_core::internal::wire::{ClusterKey, Packet, Sender};
use gossip_core::{InvalidPeer, NodeId, Peer};
use gossip_fuzz_bodies::{Packets, corpus};

/// Stands for the id behind a short name.
const SENDER: NodeId = NodeId::from_bytes(*b"behind the name.");

/// A public key as an address, which has a text form here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Key([u8; 32]);

impl Peer for Key {
    const MAX_LEN: usize = 32;

    fn encode(&self, to: &mut [u8]) -> usize {
        self.0.encode(to)
    }

    fn decode(from: &[u8]) -> Result<Self, InvalidPeer> {
        <[u8; 32]>::decode(from).map(Self)
    }
}

impl Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

fn main() -> io::Result<()> {
    let folder = env::args_os().nth(1).ok_or_else(|| io::Error::other("name a folder to write to"))?;
    fs::create_dir_all(&folder)?;
    for (name, input) in corpus("decode")? {
        let Packets { label, transport, packets } = Packets::of(&input);
        for (number, packet) in packets.iter().enumerate() {
            let result = match transport {
                "u64" => result::<u64>(label, packet),
                "ip" => result::<SocketAddr>(label, packet),
                _ => result::<Key>(label, packet),
            };
            let bytes = packet.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
            let text = format!("cluster {label}\naddress {transport}\nbytes\n  {bytes}\n{result}");
            fs::write(Path::new(&folder).join(format!("{name}-{number}.txt")), text)?;
        }
    }
    Ok(())
}

fn result<P: Peer + Display>(label: &str, bytes: &[u8]) -> String {
    let packet = match Packet::decode::<P>(&ClusterKey::new(label), bytes) {
        Ok(packet) => packet,
        Err(error) => return format!("error {error:?}\n"),
    };
    let (sender, mut lines) = match packet.sender() {
        Sender::Full(sender) => (sender.id, vec![format!("full {} generation={}", sender.id, sender.generation)]),
        Sender::Short(short) => (SENDER, vec![format!("short {short:08x}")]),
    };
    let name = |id: NodeId| if id == SENDER { "sender".to_owned() } else { id.to_string() };
    lines.extend(packet.takes_frames().then(|| "takes_frames".to_owned()));
    lines.extend(packet.sections::<P>(sender).flat_map(|section| meaning::of(&section, &name)));
    lines.iter().fold("meaning\n".to_owned(), |text, line| text + "  " + line + "\n")
}
