#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| gossip_fuzz_bodies::secure(input));

libfuzzer_sys::fuzz_mutator!(|buffer: &mut [u8], len: usize, max_len: usize, seed: u32| {
    gossip_fuzz_bodies::mutate_cluster(&mut buffer[..max_len], len.min(max_len), seed, libfuzzer_sys::fuzzer_mutate)
});
