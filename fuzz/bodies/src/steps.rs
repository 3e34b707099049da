//! Inputs that consist of separate steps. A mutation of one step does not change the meaning of the others.

use crate::input::Noise;

/// The byte between two steps.
pub(crate) const SEPARATOR: u8 = 0xfe;
/// Length of a new step. Most steps read fewer bytes, and ignore the rest.
const NEW_STEP_LEN: usize = 16;

pub(crate) fn split(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|byte| *byte == SEPARATOR)
}

/// Mutates the first `len` bytes of `buffer` by adding, removing, copying or changing a step, and returns their new
/// length. `mutate_bytes` is the fuzzer's own mutator, which takes a buffer, a length and a maximum length.
pub(crate) fn mutate_steps(
    buffer: &mut [u8],
    len: usize,
    seed: u32,
    mutate_bytes: fn(&mut [u8], usize, usize) -> usize,
) -> usize {
    let mut noise = Noise::new(seed);
    let mut steps: Vec<Vec<u8>> = split(&buffer[..len]).map(<[u8]>::to_vec).collect();
    let chosen = noise.below(steps.len());
    // The first step is the setup, so nothing is inserted before it.
    let place = 1 + noise.below(steps.len());
    match noise.below(8) {
        0 | 1 => return mutate_bytes(buffer, len, buffer.len()),
        2..5 => steps.insert(place, noise.bytes(NEW_STEP_LEN)),
        5 if chosen > 0 && noise.below(2) == 0 => _ = steps.remove(chosen),
        5 => steps.insert(place, steps[chosen].clone()),
        _ => {
            let step = &mut steps[chosen];
            let at = noise.below(step.len() + 1);
            step.splice(at..step.len().min(at + 1), noise.bytes(1));
        }
    }

    let bytes = steps.join(&SEPARATOR);
    let len = bytes.len().min(buffer.len());
    buffer[..len].copy_from_slice(&bytes[..len]);
    len
}
