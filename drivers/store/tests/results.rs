//! The files with evicted task results.

use std::fs;

use gossip_store::{ErrorKind, Results};

const ITEMS: [&[u8]; 3] = [b"listing", b"", b"a result"];

fn write(results: &Results, number: u64) {
    let items = ITEMS.map(|item| item.chunks(3).collect::<Vec<_>>());
    results.write(number, &items, 0).unwrap();
}

#[test]
fn files_are_listed_in_order_without_the_remains_of_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let results = Results::new(folder.path());
    assert_eq!(results.list(), Ok(Vec::new()));
    for number in [10, 9, 11] {
        write(&results, number);
    }
    results.delete(&[11, 12]).unwrap();
    let partial = folder.path().join("results/12.new");
    fs::write(&partial, "gossip").unwrap();

    assert_eq!(results.list(), Ok(vec![(9, ITEMS[0].into()), (10, ITEMS[0].into())]));
    assert!(!partial.exists());
    assert_eq!([0, 1, 2].map(|item| results.read(9, item).unwrap()), ITEMS);
}

#[test]
fn a_corrupt_file_never_yields_other_bytes_or_prevents_a_start() {
    let folder = tempfile::tempdir().unwrap();
    let results = Results::new(folder.path());
    write(&results, 1);
    let path = folder.path().join("results/1");
    let intact = fs::read(&path).unwrap();

    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 0x80;
        for corrupt in [&flipped[..], &intact[..at]] {
            fs::write(&path, corrupt).unwrap();
            assert_eq!(results.list().unwrap().len(), 1);
            let reads = [0, 1, 2].map(|item| results.read(1, item).map_err(|error| error.kind));
            assert!(reads.contains(&Err(ErrorKind::Damaged)), "byte {at}");
            assert!(reads.iter().zip(ITEMS).all(|(read, item)| read.iter().all(|bytes| bytes == item)), "byte {at}");
        }
    }
}

#[test]
fn results_leave_half_of_the_disk_free() {
    let folder = tempfile::tempdir().unwrap();
    let refused = Results::new(folder.path()).write(1, &[vec![b"x"]], u64::MAX);
    assert_eq!(refused.map_err(|error| error.kind), Err(ErrorKind::Full));
}
