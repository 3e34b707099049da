//! A machine's keyring. The simulator uses it to decrypt packets, because the metrics inspect their contents.

use aes_gcm_siv::Aes256GcmSiv;
use aes_gcm_siv::aead::{AeadInOut as _, KeyInit as _};
use gossip_core::internal::wire::{ClusterKey, FLAG_ADDRESSED, FLAG_FULL, FLAG_SEALED};
use gossip_core::{Identity, Keyring, Lane};

/// Lines of a keyring: numbers of keys, and 0 for `unsealed`.
#[derive(Debug, Default)]
pub(super) struct Keys(pub(super) Vec<u8>);

impl Keys {
    pub(super) fn keyring(&self) -> Result<Keyring, String> {
        let line = |number: &u8| if *number == 0 { "unsealed".to_owned() } else { Keyring::line(&[*number; 32]) };
        Keyring::parse(&self.0.iter().map(line).collect::<Vec<_>>().join("\n")).map_err(|error| error.to_string())
    }

    /// Returns a packet that was sealed for a member as it would be without a keyring (`docs/internals/wire-format.md`, section 22).
    /// No run has 2^32 packets, so the high half of its number is 0.
    pub(super) fn open(&self, cluster: &ClusterKey, lane: Lane, to: Identity, packet: &[u8]) -> Option<Vec<u8>> {
        let (header, rest) = packet.split_first_chunk::<10>().filter(|_| packet[0] & FLAG_ADDRESSED != 0)?;
        let (sealed, tag) = rest.split_last_chunk::<16>()?;
        let (first, number, sender) = (header[0], &header[2..6], &header[6..]);
        let nonce = [sender, &cluster.short(to).to_be_bytes(), number].concat()[..].try_into().ok()?;
        let (label, flags) = (cluster.body(b"sealed").to_be_bytes(), [first, u8::from(lane == Lane::Stream)]);
        let data = [&label[..], &flags, &[0; 4], to.id.as_bytes(), &to.generation.to_be_bytes()].concat();
        let mut text = sealed.to_vec();
        let mut ciphers = self.0.iter().map(|key| Aes256GcmSiv::new(&[*key; 32].into()));
        ciphers.find_map(|key| key.decrypt_inout_detached(&nonce, &data, (&mut text[..]).into(), tag.into()).ok())?;
        let (name, text) = if first & FLAG_FULL == 0 { (sender, &text[..]) } else { (&[][..], &text[1..]) };
        let mut plain = [&[first & !(FLAG_SEALED | FLAG_ADDRESSED), 0, 0, 0, 0], name, text].concat();
        let checksum = cluster.checksum(&plain);
        plain[1..5].copy_from_slice(&checksum.to_be_bytes());
        Some(plain)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Scenario, run};

    #[test]
    fn the_contents_of_sealed_packets_are_counted() {
        let text = r#"
            name = "t"
            nodes = 8
            duration = "40s"
            network = { latency = { fixed = "10ms" } }
            event = [{ at = "20s", broadcast = { times = 10, every = "1s", bytes = 100 } }]
        "#;
        let [plain, sealed] = ["", "keyring = [2, 1]"].map(|keyring| {
            let report = run(&Scenario::parse(&format!("{text}{keyring}"), "t").unwrap(), 1, &mut |_| ()).unwrap();
            ["broadcast.payloads_per_node", "broadcast.control_bytes_per_node"]
                .map(|name| report.metrics[name].unwrap().as_f64())
        });
        assert_eq!((plain[0], sealed[0]), (0.875, 0.875));
        assert!(sealed[1] > plain[1] + 17.0, "{sealed:?} beside {plain:?}");
    }
}
