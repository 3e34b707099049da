//! [`Needs`]: a task's worker requirements beyond a single skill, and their encoding in its optional settings.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::extras::Extras;
use crate::task::{MAX_SKILLS, Skill};

/// Extras tag for the needs other than the key: the share, the minimum trust in thousandths, and the additional skills.
/// The tags' keys and values follow, each preceded by a [`SEPARATOR`].
pub(super) const FILTER: u8 = 3;
/// Tag of the extras for the key.
pub(super) const KEY: u8 = 5;
/// A byte that never occurs in UTF-8.
const SEPARATOR: u8 = 0xff;
const MAX_KEY: usize = 256;
const MAX_TAGS: usize = 1024;

/// Requirements for a task's worker, for [`Extras::set_needs`]. The default has none.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Needs {
    /// Up to 15 skills in addition to [`crate::Task::skill`].
    pub skills: Vec<Skill>,
    /// A single registered worker must have more than this percentage of the skills, or all of them. Default 70.
    pub share: u8,
    /// Tags that the worker's member must have: see [`crate::Tasks::set_tags`].
    pub tags: BTreeMap<String, String>,
    /// A routing key of up to 256 bytes. Tasks with the same key and otherwise equal needs go to the same worker while
    /// it is alive.
    pub key: Option<String>,
    /// The minimum [score](crate::Score) that the task's owner must have for the worker, from 0 to 1.
    pub min_trust: f64,
}

impl Default for Needs {
    fn default() -> Self {
        Self { skills: Vec::new(), share: 70, tags: BTreeMap::new(), key: None, min_trust: 0.0 }
    }
}

/// The error for [`Needs`] that exceed a limit. Its message names the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidNeeds(&'static str);

impl fmt::Display for InvalidNeeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl core::error::Error for InvalidNeeds {}

impl Needs {
    /// Checks the limits.
    ///
    /// # Errors
    /// See [`InvalidNeeds`].
    pub fn check(&self) -> Result<(), InvalidNeeds> {
        let tags: usize = self.tags.iter().map(|(key, value)| key.len() + value.len() + 2).sum();
        let rules = [
            (self.skills.len() < MAX_SKILLS, "a task can require at most 16 skills"),
            (self.share <= 100, "the share of skills must be a percentage from 0 to 100"),
            (tags <= MAX_TAGS, "a task's tags must total at most 1024 bytes"),
            (
                self.key.as_ref().is_none_or(|key| (1..=MAX_KEY).contains(&key.len())),
                "a key must be 1 to 256 bytes long",
            ),
            ((0.0..=1.0).contains(&self.min_trust), "trust must be a number from 0 to 1"),
        ];
        rules.into_iter().try_for_each(|(holds, rule)| holds.then_some(()).ok_or(InvalidNeeds(rule)))
    }

    /// Decodes the needs other than the key. Empty input gives the default.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let Some((&[share, high, low], rest)) = bytes.split_first_chunk() else {
            return bytes.is_empty().then(Self::default);
        };
        let texts = rest.split(|byte| *byte == SEPARATOR).map(|text| core::str::from_utf8(text).ok());
        let texts = texts.collect::<Option<Vec<_>>>()?;
        let skills = texts.first()?.split_terminator(',').map(|skill| skill.parse().ok()).collect::<Option<_>>()?;
        let tags =
            texts[1..].chunks(2).map(|tag| Some((tag[0].into(), (*tag.get(1)?).into()))).collect::<Option<_>>()?;
        let min_trust = f64::from(u16::from_be_bytes([high, low])) / 1000.0;
        Some(Self { skills, share, tags, key: None, min_trust }).filter(|needs| needs.check().is_ok())
    }
}

impl Extras {
    /// Sets the requirements for the task's worker. Members running version 0.1 do not replicate a task that has any.
    ///
    /// # Errors
    /// See [`InvalidNeeds`].
    pub fn set_needs(&mut self, needs: &Needs) -> Result<(), InvalidNeeds> {
        needs.check()?;
        if !needs.skills.is_empty() || !needs.tags.is_empty() || needs.min_trust > 0.0 {
            let mut bytes = alloc::vec![needs.share];
            bytes.extend(((needs.min_trust * 1000.0 + 0.5) as u16).to_be_bytes());
            bytes.extend(needs.skills.join(",").bytes());
            for text in needs.tags.iter().flat_map(|(key, value)| [key, value]) {
                bytes.push(SEPARATOR);
                bytes.extend(text.bytes());
            }
            self.set(FILTER, &bytes);
        }
        needs.key.iter().for_each(|key| self.set(KEY, key.as_bytes()));
        Ok(())
    }

    /// Returns the requirements for the task's worker, if there are any.
    pub fn needs(&self) -> Option<Needs> {
        let key = self.get(KEY).map(|key| String::from_utf8_lossy(key).into_owned());
        let needs = Needs { key, ..Needs::decode(self.get(FILTER).unwrap_or_default())? };
        (needs != Needs::default()).then_some(needs)
    }
}
