//! Journal tests for crashes, corruption, failed writes and migration.

use std::fs;
use std::ops::RangeInclusive;

use super::*;

fn batch(number: u64) -> Batch {
    Batch { generation: number / 3, writes: number.to_string().repeat(20).into_bytes() }
}

/// A folder with a journal of that many appends.
fn folder_with(batches: u64) -> (tempfile::TempDir, Journal) {
    let folder = tempfile::tempdir().unwrap();
    let (mut journal, _) = Journal::open(folder.path()).unwrap();
    for number in 1..=batches {
        assert_eq!(journal.append(&[batch(number)], 0), Ok(number));
    }
    (folder, journal)
}

#[track_caller]
fn assert_holds(folder: &Path, numbers: RangeInclusive<u64>) {
    let (journal, _) = Journal::open(folder).unwrap();
    assert_eq!(journal.numbers(), numbers.clone().into_inner());
    assert!(journal.batches().unwrap().eq(numbers.map(batch).map(Ok)));
}

#[track_caller]
fn assert_refused(folder: &Path, name: &str, bytes: &[u8]) {
    fs::write(folder.join(name), bytes).unwrap();
    let error = Journal::open(folder).unwrap_err();
    assert_eq!((error.kind, error.path, error.hint.is_some()), (ErrorKind::Damaged, folder.join(name), true));
    assert!(fs::read(folder.join(name)).unwrap() == bytes, "the evidence was changed");
}

#[test]
fn batches_come_back_in_order_after_each_restart() {
    let (folder, _) = folder_with(3);
    assert_holds(folder.path(), 1..=3);
    assert_eq!(Journal::open(folder.path()).unwrap().0.append(&[batch(4), batch(5)], 0), Ok(5));
    assert_holds(folder.path(), 1..=5);
}

#[test]
fn covered_batches_are_removed() {
    let (folder, mut journal) = folder_with(5);
    assert_eq!(journal.append(&[batch(6)], 3), Ok(6));
    assert_holds(folder.path(), 4..=6);
    assert_eq!(journal.append(&[batch(7)], 6), Ok(7));
    assert_holds(folder.path(), 7..=7);
}

#[test]
fn a_journal_that_cannot_be_shortened_takes_batches() {
    let (folder, mut journal) = folder_with(2);
    fs::create_dir(folder.path().join("journal.log.new")).unwrap();
    assert_eq!(journal.append(&[batch(3)], 2), Ok(3));
    assert_holds(folder.path(), 1..=3);
}

#[test]
fn a_torn_append_is_dropped() {
    let (folder, mut journal) = folder_with(2);
    let file = folder.path().join(JOURNAL_FILE);
    let end = journal.layout.end_offset as usize;
    journal.append(&[batch(3), batch(4)], 0).unwrap();
    let whole = fs::read(&file).unwrap();
    // The second batch of the append may reach the disk without the first.
    let mut holed = whole.clone();
    holed[end + 20] = 0;
    for torn in [&whole[..end + 3], &whole[..end + 30], &[&whole[..end], &[0; 200]].concat(), &holed] {
        fs::write(&file, torn).unwrap();
        journal.mark.set(&2_u64.to_be_bytes()).unwrap();
        assert_eq!(Journal::open(folder.path()).unwrap().0.append(&[batch(3)], 0), Ok(3));
        assert_holds(folder.path(), 1..=3);
    }
}

#[test]
fn every_flipped_byte_and_every_cut_is_refused() {
    let (folder, _) = folder_with(3);
    let good = fs::read(folder.path().join(JOURNAL_FILE)).unwrap();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        assert_refused(folder.path(), JOURNAL_FILE, &bad);
        assert_refused(folder.path(), JOURNAL_FILE, &good[..at]);
    }
}

#[test]
fn damage_before_a_later_append_is_refused_even_if_the_mark_is_old() {
    let (folder, journal) = folder_with(3);
    journal.mark.set(&0_u64.to_be_bytes()).unwrap();
    let mut bad = fs::read(folder.path().join(JOURNAL_FILE)).unwrap();
    bad[journal.layout.offset_of(2) as usize + 20] ^= 1;
    assert_refused(folder.path(), JOURNAL_FILE, &bad);
}

#[test]
fn a_journal_that_begins_near_the_highest_number_is_refused() {
    let (folder, _) = folder_with(0);
    let mut bytes = record::encode_header(u64::MAX);
    record::encode(&mut bytes, u64::MAX, &batch(1), PlaceInAppend::First);
    assert_refused(folder.path(), JOURNAL_FILE, &bytes);
}

#[test]
fn a_missing_journal_and_a_damaged_mark_are_named() {
    let (folder, _) = folder_with(1);
    fs::remove_file(folder.path().join(JOURNAL_FILE)).unwrap();
    assert!(Journal::open(folder.path()).unwrap_err().message.contains("journal.log is missing"));
    assert_refused(folder.path(), MARK_FILE, b"x");
    fs::remove_file(folder.path().join(MARK_FILE)).unwrap();
    assert_eq!(Journal::open(folder.path()).unwrap().0.numbers(), (1, 0));
}

#[test]
fn a_failed_write_is_repeated_in_its_place() {
    let (folder, mut journal) = folder_with(2);
    let path = folder.path().join(JOURNAL_FILE);
    let file = std::mem::replace(&mut journal.file, File::open(&path).unwrap());
    file.write_all_at(&[7; 500], journal.layout.end_offset).unwrap();
    assert_eq!(journal.append(&[batch(3)], 0).unwrap_err().path, path);
    journal.file = file;
    assert_eq!(journal.append(&[batch(3)], 0), Ok(3));
    assert_eq!(path.metadata().unwrap().len(), journal.layout.end_offset);
    assert_holds(folder.path(), 1..=3);
}

#[cfg(target_os = "linux")]
#[test]
fn after_a_failed_sync_a_new_file_takes_the_batches() {
    let (folder, mut journal) = folder_with(3);
    // This device takes writes, and cannot be synced.
    let file = std::mem::replace(&mut journal.file, OpenOptions::new().write(true).open("/dev/null").unwrap());
    assert!(journal.append(&[batch(4)], 0).is_err());
    journal.file = file.try_clone().unwrap();
    assert_eq!(journal.append(&[batch(4)], 0), Ok(4));
    file.set_len(0).unwrap();
    assert_holds(folder.path(), 1..=4);
}

#[test]
fn a_released_journal_is_migrated_even_after_a_crash_in_between() {
    let (folder, journal) = folder_with(1);
    let old = folder.path().join(LEGACY_FILE);
    fs::remove_file(&old).unwrap();
    let db = redb::Builder::new().create_with_file_format_v3(true).create(&old).unwrap();
    let transaction = db.begin_write().unwrap();
    for (number, Batch { generation, writes }) in (4..=6).map(|number| (number, batch(number))) {
        let value = [&generation.to_be_bytes()[..], &writes].concat();
        transaction.open_table(redb_journal::BATCHES).unwrap().insert(number, value.as_slice()).unwrap();
    }
    transaction.commit().unwrap();
    drop(db);
    let good = fs::read(&old).unwrap();
    journal.mark.set(&7_u64.to_be_bytes()).unwrap();
    assert_refused(folder.path(), LEGACY_FILE, &good);
    journal.mark.set(&6_u64.to_be_bytes()).unwrap();
    drop(journal);
    assert_holds(folder.path(), 4..=6);
    assert!(redb_journal::read(fs::read(&old).unwrap()).is_err(), "a released version must refuse the folder");
    assert_eq!(Journal::open(folder.path()).unwrap().0.append(&[batch(7)], 0), Ok(7));
    assert_holds(folder.path(), 4..=7);
}
