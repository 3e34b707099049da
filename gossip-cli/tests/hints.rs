//! A hint names a remedy only if the error identifies its cause.

use crate::support::{Site, gossip};

#[test]
fn a_new_file_name_is_advised_only_if_the_file_exists() {
    let site = Site::new();
    gossip(&["keygen", &site.file("keyring", "")]).refused(1, &["is not replaced"]);
    gossip(&["keygen", &site.arg("missing/keyring")]).refused(1, &["an existing directory"]);
}

#[test]
fn an_unknown_error_gets_no_hint() {
    let site = Site::new();
    let path = site.arg("loop");
    std::os::unix::fs::symlink(&path, &path).unwrap();
    let inside = format!("{path}/file");
    for ended in [
        gossip(&["keygen", &inside]),
        site.agent_that_fails("a", &["--data-dir", &inside]),
        site.agent_that_fails("b", &["--keyring", &inside]),
    ] {
        assert!(ended.stderr.contains("symbolic links") && !ended.stderr.contains("hint:"), "{}", ended.stderr);
    }
}
