//! Measures the per-packet cost of encryption (sealing) between two idle members, compared with the cipher alone.

use std::time::{Duration, Instant};

use aes_gcm_siv::aead::{AeadInOut as _, KeyInit as _};
use aes_gcm_siv::{Aes256GcmSiv, Nonce};
use gossip_benches::pair::Pair;

/// Bytes of a sealed packet that the cipher does not seal: the header and the tag.
const AROUND: usize = 26;
/// Length of the associated data, which is authenticated but not sent, such as the receiver's identity.
const BOUND: usize = 38;
/// Number of batches. The fastest one counts, because everything else that runs only makes a batch slower.
const BATCHES: usize = 200;
/// Time of the nodes' clocks in a batch.
const BATCH: Duration = Duration::from_secs(600);

fn main() {
    let (plain, _) = nodes(false);
    let (sealed, len) = nodes(true);
    let bare = cipher(len - AROUND);
    println!("a packet of {len} bytes, sent and handled: {plain:.0} ns, sealed {sealed:.0} ns");
    println!("the cipher alone, sealing and opening: {bare:.0} ns");
    println!("sealing adds {:.2} times the time of the cipher", (sealed - plain) / bare);
}

/// Returns the nanoseconds for a packet, and the mean length of packets.
fn nodes(sealed: bool) -> (f64, usize) {
    let mut pair = Pair::new(sealed);
    let before = pair.packets;
    let mut fastest = f64::MAX;
    for _ in 0..BATCHES {
        let (packets, begun) = (pair.packets.0, Instant::now());
        pair.run(BATCH);
        fastest = fastest.min(begun.elapsed().as_nanos() as f64 / (pair.packets.0 - packets) as f64);
    }
    let (packets, bytes) = (pair.packets.0 - before.0, pair.packets.1 - before.1);
    (fastest, (bytes / packets) as usize)
}

/// Returns the nanoseconds for sealing and opening this many bytes.
fn cipher(len: usize) -> f64 {
    let cipher = Aes256GcmSiv::new(&[7; 32].into());
    let (mut text, nonce, bound) = (vec![0; len], Nonce::default(), [0; BOUND]);
    let mut fastest = f64::MAX;
    for _ in 0..BATCHES {
        let begun = Instant::now();
        for _ in 0..1000 {
            let tag = cipher.encrypt_inout_detached(&nonce, &bound, text.as_mut_slice().into()).expect("a short text");
            let opened = cipher.decrypt_inout_detached(&nonce, &bound, text.as_mut_slice().into(), &tag);
            std::hint::black_box(opened).expect("the text that was sealed");
        }
        fastest = fastest.min(begun.elapsed().as_nanos() as f64 / 1000.0);
    }
    fastest
}
