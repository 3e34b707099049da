//! The one source of tokens for MESSAGE_RECEIPT, so that no question takes the answer to another.

use crate::random::Rng;

#[derive(Debug)]
pub(crate) struct Tokens {
    last: u16,
}

impl Tokens {
    /// The token of all questions of flow control. Their answers only show that a member runs.
    pub(crate) const FLOW: u16 = 0;

    /// The first token is random, because answers to an earlier run may still come.
    pub(crate) fn new(rng: &mut Rng) -> Self {
        Self { last: rng.u32() as u16 }
    }

    pub(crate) fn take(&mut self) -> u16 {
        self.last = self.last % u16::MAX + 1;
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_recurs_only_after_all_others_and_is_never_that_of_flow_control() {
        let mut tokens = Tokens::new(&mut Rng::new([1; 32]));
        let taken: alloc::collections::BTreeSet<u16> = (0..u16::MAX).map(|_| tokens.take()).collect();
        assert_eq!(taken.len(), usize::from(u16::MAX));
        assert!(!taken.contains(&Tokens::FLOW));
    }
}
