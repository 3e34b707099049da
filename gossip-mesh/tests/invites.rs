//! An invite is all that a member needs, and survives the ways in which people pass it on.

mod other_clusters;

use gossip_mesh::secrets::Keyring;
use gossip_mesh::{Invite, Mesh};

/// The contact `a:1`, the label `x`, the key of 32 sevens, the line `unsealed`, and the checksum.
const GOLDEN: &str =
    "gossip1:0303613a3102017801200707070707070707070707070707070707070707070707070707070707070707010081c608c6";

fn keyring() -> Keyring {
    Keyring::parse(&format!("{}\nunsealed", Keyring::line(&[7; 32]))).unwrap()
}

#[test]
fn the_text_of_an_invite_is_stable() {
    let mut invite = Invite::new(keyring(), ["a:1"]);
    invite.cluster = "x".into();
    assert_eq!(*invite.expose().unwrap(), GOLDEN);
    let wrapped = format!("\u{feff} \"{}\r\n  {}\"\r\n", &GOLDEN[..40], GOLDEN[40..].to_uppercase());
    for text in [GOLDEN, &wrapped] {
        let read = Invite::parse(text).unwrap();
        assert_eq!(format!("{read:?}"), format!("{invite:?}"));
        assert_eq!(read.keyring.expose().collect::<Vec<_>>(), [Some(&[7; 32]), None]);
    }
    assert!(!format!("{invite:?}").contains("0707") && !format!("{invite:?}").contains("7, 7"));
}

#[test]
fn an_invite_that_is_cut_short_or_mistyped_is_refused_and_not_quoted() {
    for at in 0..GOLDEN.len() {
        let other = if &GOLDEN[at..=at] == "5" { "6" } else { "5" };
        for text in [GOLDEN[..at].to_owned(), format!("{}{other}{}", &GOLDEN[..at], &GOLDEN[at + 1..])] {
            let error = Invite::parse(&text).unwrap_err();
            assert!(error.hint.is_some() && !error.message.contains("0707"), "{error:?}");
        }
    }
}

#[tokio::test]
async fn a_member_joins_with_an_invite_alone() {
    let sealed = Keyring::parse(&Keyring::line(&[7; 32])).unwrap();
    let first = Mesh::builder("first").bind("127.0.0.1:0").cluster("shop").keyring(sealed).start().await.unwrap();
    let invite = Invite::parse(&first.invite().unwrap().expose().unwrap()).unwrap();
    let second = Mesh::builder("second").invite(invite).start().await.unwrap();
    assert!(second.local_addr().ip().is_loopback());
    second.members().wait_for("first").await.unwrap();
    assert_eq!(second.invite().unwrap().contacts, [second.local_addr(), first.local_addr()].map(|it| it.to_string()));

    let open = Mesh::builder("open").bind("127.0.0.1:0").start().await.unwrap();
    assert!(open.invite().unwrap_err().message.contains("no key"));
}
