//! Implements the traits that Malachite, the Tendermint consensus library, requires for heights, values, votes and
//! validators.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use arc_malachitebft_core_types as types;
use sha2::{Digest as _, Sha256};
use types::{LinearTimeouts, NilOrVal, Round, SignedExtension, VoteType};

use crate::signing::Signature;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub(crate) struct $name(pub(crate) $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A seat's index in the validator set of a height.
    SeatIndex(u8)
);
number!(
    /// The number of a decision.
    Height(u64)
);

impl types::Address for SeatIndex {}

impl types::Height for Height {
    const ZERO: Self = Self(0);
    const INITIAL: Self = Self(1);

    fn increment_by(&self, n: u64) -> Self {
        Self(self.0.saturating_add(n))
    }

    fn decrement_by(&self, n: u64) -> Option<Self> {
        self.0.checked_sub(n).map(Self)
    }

    fn as_u64(&self) -> u64 {
        self.0
    }
}

/// The SHA-256 hash that uniquely identifies a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(pub(crate) [u8; 32]);

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

pub(crate) type SignedVote = types::SignedVote<Cx>;
pub(crate) type SignedProposal = types::SignedProposal<Cx>;

/// An encoded batch, and its hash. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Value {
    pub(crate) id: Id,
    bytes: Arc<[u8]>,
}

impl Value {
    pub(crate) fn new(bytes: &[u8]) -> Self {
        Self { id: Id(Sha256::digest(bytes).into()), bytes: Arc::from(bytes) }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl types::Value for Value {
    type Id = Id;

    fn id(&self) -> Id {
        self.id
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub(crate) height: Height,
    pub(crate) round: Round,
    pub(crate) value: Value,
    /// The round in which a majority had voted for the value before.
    pub(crate) polka: Round,
    pub(crate) by: SeatIndex,
}

impl types::Proposal<Cx> for Proposal {
    fn height(&self) -> Height {
        self.height
    }

    fn round(&self) -> Round {
        self.round
    }

    fn value(&self) -> &Value {
        &self.value
    }

    fn take_value(self) -> Value {
        self.value
    }

    fn pol_round(&self) -> Round {
        self.polka
    }

    fn validator_address(&self) -> &SeatIndex {
        &self.by
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Vote {
    pub(crate) kind: VoteType,
    pub(crate) height: Height,
    pub(crate) round: Round,
    pub(crate) value: NilOrVal<Id>,
    pub(crate) by: SeatIndex,
}

impl types::Vote<Cx> for Vote {
    fn height(&self) -> Height {
        self.height
    }

    fn round(&self) -> Round {
        self.round
    }

    fn value(&self) -> &NilOrVal<Id> {
        &self.value
    }

    fn take_value(self) -> NilOrVal<Id> {
        self.value
    }

    fn vote_type(&self) -> VoteType {
        self.kind
    }

    fn validator_address(&self) -> &SeatIndex {
        &self.by
    }

    fn extension(&self) -> Option<&SignedExtension<Cx>> {
        None
    }

    fn take_extension(&mut self) -> Option<SignedExtension<Cx>> {
        None
    }

    fn extend(self, _: SignedExtension<Cx>) -> Self {
        self
    }
}

/// The driver treats signatures as opaque. [`crate::signing`] creates and verifies them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Scheme;

impl types::SigningScheme for Scheme {
    type DecodingError = Infallible;
    type Signature = Signature;
    type PublicKey = ();
    type PrivateKey = ();

    fn decode_signature(_: &[u8]) -> Result<Signature, Infallible> {
        Ok(Signature::default())
    }

    fn encode_signature(signature: &Signature) -> Vec<u8> {
        let mut bytes = Vec::new();
        signature.write(&mut bytes);
        bytes
    }

    fn decode_public_key(_: &[u8]) -> Result<(), Infallible> {
        Ok(())
    }

    fn encode_public_key((): &()) -> Vec<u8> {
        Vec::new()
    }
}

/// Proposals are never streamed, so each has a single part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Whole;

impl types::ProposalPart<Cx> for Whole {
    fn is_first(&self) -> bool {
        true
    }

    fn is_last(&self) -> bool {
        true
    }
}

impl types::Validator<Cx> for SeatIndex {
    fn address(&self) -> &SeatIndex {
        self
    }

    fn public_key(&self) -> &() {
        &()
    }

    fn voting_power(&self) -> u64 {
        1
    }
}

/// The seat indices of a validator set, from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Validators(Arc<[SeatIndex]>);

impl Validators {
    pub(crate) fn new(seats: usize) -> Self {
        Self((0..seats as u8).map(SeatIndex).collect())
    }
}

impl types::ValidatorSet<Cx> for Validators {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn total_voting_power(&self) -> u64 {
        self.0.len() as u64
    }

    fn get_by_address(&self, index: &SeatIndex) -> Option<&SeatIndex> {
        self.0.get(usize::from(index.0))
    }

    fn get_by_index(&self, index: usize) -> Option<&SeatIndex> {
        self.0.get(index)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Cx;

impl types::Context for Cx {
    type Address = SeatIndex;
    type Height = Height;
    type ProposalPart = Whole;
    type Proposal = Proposal;
    type Validator = SeatIndex;
    type ValidatorSet = Validators;
    type Timeouts = LinearTimeouts;
    type Value = Value;
    type Vote = Vote;
    type Extension = ();
    type SigningScheme = Scheme;

    /// The driver does not call it: `voter::consensus` names the proposer of each round.
    fn select_proposer<'a>(&self, validators: &'a Validators, _: Height, round: Round) -> &'a SeatIndex {
        &validators.0[round.as_u32().unwrap_or(0) as usize % validators.0.len()]
    }

    fn new_proposal(&self, height: Height, round: Round, value: Value, polka: Round, by: SeatIndex) -> Proposal {
        Proposal { height, round, value, polka, by }
    }

    fn new_prevote(&self, height: Height, round: Round, value: NilOrVal<Id>, by: SeatIndex) -> Vote {
        Vote { kind: VoteType::Prevote, height, round, value, by }
    }

    fn new_precommit(&self, height: Height, round: Round, value: NilOrVal<Id>, by: SeatIndex) -> Vote {
        Vote { kind: VoteType::Precommit, height, round, value, by }
    }
}
