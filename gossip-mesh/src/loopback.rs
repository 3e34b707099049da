//! Diagnoses a member that is bound to loopback and so cannot reach remote contacts, which otherwise fails silently.

use std::any::Any;
use std::net::SocketAddr;

/// Names that cause, if a member at `bound` has a contact with only other IP addresses.
pub(crate) fn obstacle<P: Any>(bound: SocketAddr, contact: &[P]) -> Option<String> {
    let is_loopback = |address: &SocketAddr| address.ip().to_canonical().is_loopback();
    let is_elsewhere = |address: &P| (address as &dyn Any).downcast_ref().is_some_and(|address| !is_loopback(address));
    let is_cut_off = is_loopback(&bound) && !contact.is_empty() && contact.iter().all(is_elsewhere);
    is_cut_off.then(|| {
        format!(
            "this member listens on the loopback address {bound}, so it cannot reach other machines; start it with \
             --bind 0.0.0.0 (in Rust, `Builder::bind`)"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_the_cause_only_if_the_contact_is_elsewhere() {
        let [here, all, far] = ["127.0.0.1:1", "0.0.0.0:1", "192.0.2.1:1"].map(|it| it.parse::<SocketAddr>().unwrap());
        assert!(obstacle(here, &[far]).unwrap().contains("--bind"));
        assert_eq!(obstacle(here, &[far, here]), None);
        assert_eq!(obstacle(all, &[far]), None);
    }
}
