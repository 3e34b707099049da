//! Moves writers that are gone out of the counters and sketches of a key, also within maps.

use core::fmt::Debug;

use crate::totals::{Census, Retirement};
use crate::{Codec, Content, Pen, Typed, Writer};

#[doc(hidden)]
impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    /// Moves totals into ledgers, and folds old ones. No value changes. Versions up to 0.1.3 cannot decode the result.
    pub fn retire(&mut self, pen: &mut Pen<'_, W>, terms: &Retirement<'_, W>) {
        for typed in &mut self.kinds {
            match typed {
                Typed::Counter(counter) => counter.totals.retire(pen, terms),
                Typed::Sketch(sketch) => sketch.totals.retire(pen, terms),
                Typed::Map(map) => map.values.values_mut().for_each(|inner| inner.retire(pen, terms)),
                _ => (),
            }
        }
    }

    /// Measures the totals of the writers that `selects` accepts, and the ledgers, in which it looks for `writer`.
    pub fn census(&self, writer: &W, selects: &dyn Fn(&W) -> bool) -> Census {
        let mut census = Census::default();
        self.add_to(&mut census, writer, selects);
        census
    }

    fn add_to(&self, census: &mut Census, writer: &W, selects: &dyn Fn(&W) -> bool) {
        for typed in &self.kinds {
            match typed {
                Typed::Counter(counter) => counter.totals.add_to(census, writer, selects),
                Typed::Sketch(sketch) => sketch.totals.add_to(census, writer, selects),
                Typed::Map(map) => map.values.values().for_each(|inner| inner.add_to(census, writer, selects)),
                _ => (),
            }
        }
    }
}
