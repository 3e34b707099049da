//! Downloads large payloads: chooses the partners, requests parts from them, and stores the parts that arrive.

mod arrivals;
mod requests;
mod sources;
