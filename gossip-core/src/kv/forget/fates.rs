//! Tells another member what has become of the writes that it doubts.

use super::doubts::stretch;
use crate::identity::Identity;
use crate::kv::KvState;
use crate::peer::Peer;
use crate::wire::kv::inquiry::{Fate, Inquiry, Run, Stretch};
use crate::wire::{NoSpace, Writer};

/// Maximum number of look-ups for one answer, and for its reader.
pub(super) const MAX_STEPS: usize = 8192;
/// Maximum number of writes after the first one of a stretch.
const MAX_FURTHER: u64 = u64::MAX >> 2;

impl<P: Peer> KvState<P> {
    /// Writes the fates of as many writes as fit. `fingerprint` is that of the member that asks.
    pub(super) fn write_fates(
        &self,
        number: u32,
        fingerprint: u64,
        runs: &[Run],
        section: &mut Writer<'_>,
    ) -> Result<(), NoSpace> {
        let is_same = fingerprint == self.fingerprint();
        section.u8(Inquiry::FATES)?;
        section.u32(number)?;
        section.u8(u8::from(is_same))?;

        let mut runs = runs.iter().copied();
        let mut rest = runs.next();
        let mut steps = 0;
        section.items(|list| {
            let Some(run) = rest.filter(|_| steps < MAX_STEPS) else { return Ok(false) };
            let limit = run.last.min(run.first.saturating_add(MAX_FURTHER));
            let (fate, mut last) = self.fate_from(run.writer, run.first, is_same);
            steps += 1;
            while last < limit && steps < MAX_STEPS {
                let (next_fate, next_last) = self.fate_from(run.writer, last + 1, is_same);
                if next_fate != fate {
                    break;
                }
                last = next_last;
                steps += 1;
            }

            last = last.min(limit);
            list.item(&Stretch { fate, further: last - run.first })?;
            rest = if last < run.last { Some(Run { first: last + 1, ..run }) } else { runs.next() };
            Ok(true)
        });
        Ok(())
    }

    /// Returns the fate of a write, and a counter up to which the writes after it share that fate.
    fn fate_from(&self, writer: Identity, counter: u64, is_same: bool) -> (Fate, u64) {
        let before_shown = match self.store.next_shown(writer, counter) {
            Some((shown, _)) if shown > counter => shown - 1,
            // The other member holds the write too, so it needs no doubt.
            Some((_, Fate::Held)) if is_same => return (Fate::Gone, counter),
            Some((_, fate)) => return (fate, counter),
            None => u64::MAX,
        };
        let (is_seen, seen_through) = stretch(&self.context.seen(writer), counter);
        let (is_skipped, skipped_through) = self.doubts.skipped.stretch(writer, counter);
        let (is_dropped, dropped_through) = self.doubts.dropped.stretch(writer, counter);
        let fate = match (is_dropped, is_seen && !is_skipped) {
            (true, _) => Fate::Dropped,
            (false, true) => Fate::Gone,
            (false, false) => Fate::Unknown,
        };
        (fate, before_shown.min(seen_through).min(skipped_through).min(dropped_through))
    }
}
