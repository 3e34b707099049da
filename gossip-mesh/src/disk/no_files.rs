//! A stub that replaces `files.rs` in builds without data directory support. Its types are uninhabited.

use std::path::Path;

use gossip_core::Peer;
use gossip_core::broadcast::MessageId;
use gossip_handle::Handle;
use gossip_member::{InboxMessage, OpenError, Pieces, Write};

use super::Opened;
use crate::error::{Error, Result};

#[derive(Debug)]
pub(crate) enum Files {}

#[derive(Debug)]
pub(crate) enum SeenFile {}

impl Files {
    pub(crate) fn open(folder: &Path, _: String, _: bool, _: u64) -> Result<Opened> {
        Err(Error::invalid(format!(
            "cannot open {}: data directories are only supported on Unix and Windows",
            folder.display()
        )))
    }

    pub(crate) fn read<R>(&self, _: impl FnOnce(Pieces<'_>) -> R) -> Result<R> {
        match *self {}
    }

    pub(crate) fn read_inbox(_: &Path) -> Result<Vec<InboxMessage>> {
        Ok(Vec::new())
    }

    pub(crate) fn write_inbox(&self, _: &[InboxMessage]) -> Result<(), String> {
        match *self {}
    }

    #[cfg(feature = "encryption")]
    pub(crate) fn read_access(&self) -> Result<Vec<u8>> {
        match *self {}
    }

    #[cfg(feature = "encryption")]
    pub(crate) fn write_access(&self, _: &[u8]) -> Result<()> {
        match *self {}
    }

    pub(crate) fn take_seen(&mut self) -> Option<SeenFile> {
        match *self {}
    }

    pub(crate) fn damage(&self, _: &OpenError) -> Option<Error> {
        match *self {}
    }

    pub(crate) fn check_room(&self) -> Result<(), String> {
        match *self {}
    }

    pub(crate) fn used_and_free_bytes(&self) -> Option<(u64, u64)> {
        match *self {}
    }

    pub(crate) fn bytes(&self) -> u64 {
        match *self {}
    }

    #[cfg(feature = "tasks")]
    pub(crate) fn run_archive_job(&self, _: gossip_tasks::ArchiveJob) -> Result<Vec<u8>, String> {
        match *self {}
    }

    #[cfg(feature = "tasks")]
    pub(crate) fn read_result(&self, _: gossip_tasks::ArchiveLocation) -> Result<Vec<u8>, String> {
        match *self {}
    }

    pub(crate) fn write<P: Peer>(&self, _: Write, _: &Handle<P>) -> Result<u64, String> {
        match *self {}
    }
}

impl SeenFile {
    pub(crate) fn was_member(&self) -> bool {
        match *self {}
    }

    pub(crate) fn had(&self, _: MessageId) -> Option<bool> {
        match *self {}
    }

    pub(crate) fn record(&mut self, _: &[MessageId], _: usize) {
        match *self {}
    }
}
