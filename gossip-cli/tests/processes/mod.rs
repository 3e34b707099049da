//! The rules of `docs/reference.md`, each for all users of the supervisor, and the worker on top of it.

mod chaos;
mod rules;
mod terminal;
mod trial;
mod worker;
