//! Works on single entries of a key's sets and maps, which a *path* identifies.
//!
//! A path lists the names of the map fields that lead to an entry, followed by the element if the entry is in a set.
//! The empty path stands for the values that are neither sets nor maps.

use alloc::vec::Vec;
use core::fmt::Debug;

use crate::tree::Tree;
use crate::{Codec, Content, Context, Dot, Typed, Value as _, Writer};

impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    pub(crate) fn has_entries(&self) -> bool {
        self.kinds.iter().any(|typed| matches!(typed, Typed::Set(_) | Typed::StrictSet(_) | Typed::Map(_)))
    }

    /// Calls `show` with each dot and the path of its entry.
    pub(crate) fn each_path(&self, show: &mut dyn FnMut(Dot<W>, &[T])) {
        self.each_path_below(&mut Vec::new(), show);
    }

    fn each_path_below(&self, path: &mut Vec<T>, show: &mut dyn FnMut(Dot<W>, &[T])) {
        for typed in &self.kinds {
            match typed {
                Typed::Set(set) => set.elements.each_path_below(path, show),
                Typed::StrictSet(set) => set.elements.each_path_below(path, show),
                Typed::Map(map) => {
                    for (name, field) in map.values.iter() {
                        path.push(name.clone());
                        field.each_path_below(path, show);
                        path.pop();
                    }
                }
                _ => typed.dots(&mut |writer, counter| show(Dot::new(writer.clone(), counter), path)),
            }
        }
    }

    /// Returns the entries that `other` does not have in the same state.
    pub(crate) fn beyond(&self, other: &Self) -> Self {
        let kinds = self.kinds.iter().filter_map(|here| {
            let mut part = here.clone();
            match (&mut part, other.of_kind(here)) {
                (Typed::Set(part), Some(Typed::Set(there))) => part.elements = part.elements.beyond(&there.elements),
                (Typed::StrictSet(part), Some(Typed::StrictSet(there))) => {
                    part.elements = part.elements.beyond(&there.elements);
                }
                (Typed::Map(part), Some(Typed::Map(there))) => {
                    let fields = part.values.differences(&there.values).filter_map(|(name, here, there)| {
                        let field = here?.beyond(there.unwrap_or(&Self::default()));
                        (!field.is_empty()).then(|| (name.clone(), field))
                    });
                    part.values = Tree::from_sorted(fields.collect());
                }
                (_, there) if there == Some(here) => return None,
                _ => (),
            }
            Some(part)
        });
        let mut part = Self { kinds: kinds.collect() };
        part.tidy();
        part
    }

    /// Like [`join`](crate::Value::join) by a replica that has seen nothing, but only for the entries at `path`.
    pub(crate) fn join_at(&mut self, path: &[T], other: &Self, theirs: &Context<W>) {
        for there in &other.kinds {
            self.open(there.tag());
        }
        for here in &mut self.kinds {
            let nothing = here.empty();
            let there = other.of_kind(here).unwrap_or(&nothing);
            match (here, there, path) {
                (Typed::Set(here), Typed::Set(there), [element]) => {
                    here.elements.join_at(element, &there.elements, theirs);
                }
                (Typed::StrictSet(here), Typed::StrictSet(there), [element]) => {
                    here.elements.join_at(element, &there.elements, theirs);
                }
                (Typed::Map(here), Typed::Map(there), [name, rest @ ..]) => {
                    let mut field = here.values.get(name).cloned().unwrap_or_default();
                    field.join_at(rest, there.values.get(name).unwrap_or(&Self::default()), theirs);
                    here.values.set(name, Some(field).filter(|field| !field.is_empty()));
                }
                (Typed::Set(_) | Typed::StrictSet(_) | Typed::Map(_), ..) | (_, _, [_, ..]) => (),
                (here, there, []) => here.join(&Context::new(), there, theirs),
            }
        }
        self.tidy();
    }
}
