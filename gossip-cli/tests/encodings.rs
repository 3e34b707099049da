//! Input files give the same result with CRLF, with a byte-order mark and in UTF-16.

use std::fs;

use crate::support::{Site, gossip};

/// Returns the text as Windows programs save it: with CRLF, and in UTF-8 and both kinds of UTF-16 with a mark.
fn variants(text: &str) -> [Vec<u8>; 3] {
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    [marked.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
}

/// Creates a file that only its owner can read, and returns its name.
fn secret_file(site: &Site, name: &str, content: impl AsRef<[u8]>) -> String {
    let file = site.file(name, content);
    fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    file
}

#[test]
fn an_agent_reads_its_configuration_and_secrets_in_each_encoding() {
    let site = Site::new();
    let (ring, identity) = (site.arg("ring"), site.arg("identity"));
    gossip(&["keygen", &ring]).ok();
    let id = gossip(&["--json", "keygen", "--identity", &identity]).ok().json()["id"].clone();
    let files = [
        ("gossip.toml", fs::read_to_string(site.path("gossip.toml")).unwrap()),
        ("ring", fs::read_to_string(&ring).unwrap()),
        ("identity", fs::read_to_string(&identity).unwrap()),
        ("members", format!("allow {}\n", id.as_str().unwrap())),
        ("token", "a-token-of-sufficient-length\n".into()),
    ];
    let (members, token) = (site.arg("members"), site.arg("token"));
    let secrets = ["--keyring", &ring, "--identity", &identity, "--members", &members, "--http-token-file", &token];

    for variant in 0..3 {
        for (name, text) in &files {
            secret_file(&site, name, &variants(text)[variant]);
        }
        let agent = site.start("a", &[&secrets[..], &["--http=127.0.0.1:0"]].concat());
        assert_eq!(agent.info()["id"], id, "variant {variant}");
        agent.kill();
    }
}

#[test]
fn an_invite_file_admits_a_member_in_each_encoding() {
    let site = Site::new();
    let ring = site.arg("ring");
    gossip(&["keygen", &ring]).ok();
    let first = site.start("a", &["--keyring", &ring]);
    let invite = first.run(&["invite"]).ok().stdout;

    for (name, content) in ["b", "c", "d"].into_iter().zip(variants(&invite)) {
        let _member = site.start(name, &["--invite-file", &secret_file(&site, "invite", content)]);
        first.wait_for_alive(&[name]);
    }
}

#[test]
fn a_batch_without_ascii_is_decoded_by_its_mark() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    for input in variants("東京") {
        let ended = agent.run_with_input(&["submit", "--can", "echo", "--each-line", "--wait"], input);
        assert_eq!(ended.ok().stdout, "東京\n");
    }
}

#[test]
fn an_unsupported_encoding_is_refused_with_its_cause() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let utf32: Vec<u8> = "\u{feff}{}\n".chars().flat_map(|c| u32::from(c).to_le_bytes()).collect();
    agent.run_with_input(&["import", "-"], &utf32).refused(2, &["UTF-32", "nothing was imported"]);
    agent.run_with_input(&["import", "-"], b"{\0}\0").refused(2, &["UTF-16 without a byte-order mark"]);
    let batch = site.file("lines", &utf32);
    agent.run(&["submit", "--can", "echo", "--each-line", &batch]).refused(2, &["UTF-32", "nothing was submitted"]);

    let ring = secret_file(&site, "ring", b"\xff\xfek\0e");
    site.agent_that_fails("b", &["--keyring", &ring]).refused(2, &["keyring", "UTF-16 text is corrupt"]);
}
