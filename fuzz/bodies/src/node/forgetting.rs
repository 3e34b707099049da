//! Steps that trigger and answer the first node's `KV_INQUIRY` requests. They are needed because a fuzzer cannot guess
//! a fingerprint, a request number or the name of a reserved key.

use std::time::Duration;

use gossip_core::internal::wire::tag;
use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::reserved::key::COMMITTEE;

use super::Run;
use crate::apart;
use crate::input::Input;
use crate::limits::RESERVED_OWN_KEYS;
use crate::sections::Model;

impl Run {
    pub(super) fn forget(&mut self, input: &mut Input<'_>) {
        match input.below(4) {
            0 => self.skip_writes(input),
            1 => self.answer_inquiry(input),
            2 => self.count_or_delete(input),
            _ => self.set_reserved(input),
        }
    }

    /// Delivers a delta without entries, and then an equal fingerprint of a member that has doubts.
    fn skip_writes(&mut self, input: &mut Input<'_>) {
        let writer = input.identity();
        let after = input.number().min(u64::MAX - 1);
        let through = after.saturating_add(input.counter());
        self.tell_first(&[Model::Delta { more: false, writer, after, through, entries: Vec::new() }]);

        let fingerprint = self.nodes[0].node().kv().fingerprint();
        self.tell_first(&[Model::Apart(tag::KV_DOUBTING, Vec::new()), Model::Summary(fingerprint)]);
    }

    /// Delivers a KV_INQUIRY with the number of the node's last question.
    fn answer_inquiry(&mut self, input: &mut Input<'_>) {
        self.nodes[0].tick(self.now, |_, _, _| ());
        let body = apart::inquiry(self.nodes[0].last_question(), input);
        self.tell_first(&[Model::Apart(tag::KV_INQUIRY, body)]);
    }

    /// Adds to a counter, which may expire, or deletes it.
    fn count_or_delete(&mut self, input: &mut Input<'_>) {
        let node = &mut self.nodes[Self::which(input)];
        let scope = if input.flag() { Scope::Own(node.node().identity().id) } else { Scope::Shared };
        let key = input.bytes(1);
        if input.flag() {
            _ = node.attempt_kv(self.now, |mut kv| kv.delete(scope, key));
            return;
        }

        let expires = [WriteOptions::NEVER, Duration::from_secs(1), WriteOptions::THIS_RUN][input.below(3)];
        let options = WriteOptions { expires: Some(expires), expect: None };
        _ = node.attempt_kv(self.now, |mut kv| {
            kv.update_with(scope, key, &options, |content, pen| content.counter().add(pen, 1))
        });
    }

    fn set_reserved(&mut self, input: &mut Input<'_>) {
        let node = &mut self.nodes[Self::which(input)];
        let own_key = RESERVED_OWN_KEYS.get(input.below(RESERVED_OWN_KEYS.len() + 1)).copied();
        let scope = if own_key.is_some() { Scope::Own(node.node().identity().id) } else { Scope::Shared };
        _ = node.attempt_kv(self.now, |mut kv| kv.set(scope, own_key.unwrap_or(COMMITTEE), input.bytes(255)));
    }
}
