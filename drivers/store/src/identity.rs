//! The identity file, which stores a member's name, id and generation as human-readable JSON with a checksum.

use gossip_core::NodeId;
use serde::{Deserialize, Serialize};

/// The format of the data directory. Versions up to 0.1.1 write 1, and refuse any other.
const FORMAT: u32 = 2;

/// The member's name and its latest generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) generation: u64,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Encoded {
    format: u32,
    name: String,
    id: String,
    generation: u64,
    check: String,
}

impl Record {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let encoded = Encoded {
            format: FORMAT,
            name: self.name.clone(),
            id: NodeId::from_name(&self.name).to_string(),
            generation: self.generation,
            check: check(FORMAT, &self.name, self.generation),
        };
        let text = serde_json::to_string_pretty(&encoded).expect("strings and numbers can always be written as JSON");
        format!("{text}\n").into_bytes()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let encoded: Encoded = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if !(1..=FORMAT).contains(&encoded.format) {
            return Err(format!("it has the unknown format {}", encoded.format));
        }
        let id = NodeId::from_name(&encoded.name).to_string();
        if encoded.id != id || encoded.check != check(encoded.format, &encoded.name, encoded.generation) {
            return Err("its name, id, generation and checksum do not match".into());
        }
        Ok(Self { name: encoded.name, generation: encoded.generation })
    }
}

/// Computes the checksum: eight bytes of the hash used for member ids, enough to detect accidental corruption.
fn check(format: u32, name: &str, generation: u64) -> String {
    NodeId::from_name(&format!("{format} {name} {generation}")).to_string()[..16].to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_survives_its_file() {
        let record = Record { name: "web-1".into(), generation: u64::MAX };
        assert_eq!(Record::decode(&record.encode()), Ok(record));
    }

    #[test]
    fn a_newer_format_is_named() {
        let text = String::from_utf8(Record { name: "a".into(), generation: 1 }.encode()).unwrap();
        let newer = text.replace("\"format\": 2", "\"format\": 3");
        assert!(Record::decode(newer.as_bytes()).unwrap_err().contains("format 3"));
    }
}
