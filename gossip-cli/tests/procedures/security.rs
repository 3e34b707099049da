//! The procedures of `docs/security.md`, and their usual mistakes.
//! The member `off` is stopped during each procedure.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;

use super::{Cluster, SEATS};
use crate::support::{Agent, Site, gossip};

impl Cluster {
    fn with_member_off(start: fn(&mut Self, &'static str)) -> Self {
        let mut cluster = Self::started_by(Site::new(), start);
        start(&mut cluster, "off");
        cluster.agents["a"].wait_for_alive(&["off"]);
        cluster.stop("off");
        cluster
    }

    fn start_encrypted(&mut self, name: &'static str) {
        self.write_keyring(name, &["old"]);
        self.start(name, &[]);
    }

    /// The first member has a keyring until a second one runs, which is then its contact.
    fn start_invited(&mut self, name: &'static str) {
        if name == "a" {
            self.start_encrypted(name);
            write_secret(&self.site, "invite", &self.agents[name].run(&["invite"]).ok().stdout);
            return;
        }
        let invite = self.site.arg("invite");
        self.start(name, &["--invite-file", &invite]);
        if name == "b" {
            self.stop("a");
            fs::remove_file(self.site.path("a.ring")).unwrap();
            self.start("a", &["--invite-file", &invite]);
        }
    }

    fn start_signed(&mut self, name: &'static str) {
        self.start_signed_with(name, &[]);
    }

    /// Starts or restarts a member with its key pair and the members file.
    fn start_signed_with(&mut self, name: &'static str, more: &[&str]) {
        if self.agents.contains_key(name) {
            self.stop(name);
        }
        if !self.site.path(&format!("{name}.ring")).exists() {
            self.write_keyring(name, &["old"]);
        }
        if !self.site.path("members").exists() {
            self.site.file("members", "");
        }
        let id = self.key_pair(name);
        let pair = self.site.arg(&format!("{name}.pair"));
        let members = self.site.arg("members");
        self.start(name, &[&["--identity", &pair, "--members", &members], more].concat());
        for agent in self.agents.values() {
            agent.poll("the new id", |agent| {
                (agent.get(&format!("/v1/members?name={name}"))["members"][0]["id"] == id).then_some(())
            });
        }
    }

    /// Creates a key pair unless it exists, and returns its id.
    fn key_pair(&self, name: &str) -> String {
        let file = self.site.arg(&format!("{name}.pair"));
        if !fs::exists(&file).unwrap() {
            gossip(&["keygen", "--identity", &file]).ok();
        }
        fs::read_to_string(file).unwrap().split(' ').nth(1).unwrap().to_owned()
    }

    /// Gives a member a certificate, in place of any former one.
    fn certify(&self, name: &str, signer: &str) {
        let info = self.agents["a"].info();
        let signer = self.site.arg(&format!("{signer}.pair"));
        let label = info["cluster"].as_str().unwrap();
        let certificate = gossip(&["admit", "--cluster", label, &signer, &self.key_pair(name)]).ok().stdout;
        let file = self.site.path(&format!("{name}.pair"));
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, format!("{}\n{certificate}", text.lines().next().unwrap())).unwrap();
    }

    fn change_members(&self, text: &str) {
        self.site.file("members", text);
        for agent in self.agents.values() {
            assert_eq!(agent.ask(&["reload"])["changed"], json!(["members"]));
        }
    }
}

fn write_secret(site: &Site, name: &str, text: &str) -> String {
    let file = site.file(name, text);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    file
}

fn has_problem(agent: &Agent, kind: &str) -> bool {
    let status = agent.get("/v1/status");
    status["problems"].as_array().unwrap().iter().any(|problem| problem["kind"] == kind)
}

#[test]
fn beginning_encryption() {
    let mut cluster = Cluster::with_member_off(|cluster, name| cluster.start(name, &[]));
    cluster.site.file("unsealed", "unsealed\n");
    for name in SEATS {
        cluster.write_keyring(name, &["new", "unsealed"]);
        cluster.stop(name);
        cluster.start(name, &[]);
    }
    cluster.await_keyring(&SEATS, "all live members use");
    assert!(has_problem(&cluster.agents["a"], "key_rotation"));
    cluster.change_keyring(&SEATS, &["new"]);
    cluster.await_keyring(&SEATS, "nothing to do");

    cluster.write_keyring("off", &["new"]);
    cluster.start("off", &[]);
    cluster.assert_works(&SEATS);
}

#[test]
fn ending_encryption() {
    let mut cluster = Cluster::with_member_off(Cluster::start_encrypted);
    cluster.site.file("unsealed", "unsealed\n");
    cluster.change_keyring(&SEATS, &["unsealed", "old"]);
    cluster.await_keyring(&SEATS, "all live members use");
    cluster.change_keyring(&SEATS, &["unsealed"]);
    cluster.stop("c");
    for name in ["c", "off"] {
        fs::remove_file(cluster.site.path(&format!("{name}.ring"))).unwrap();
    }
    cluster.start("c", &[]);

    // This member has missed the procedure, so the operator must confirm.
    let data = cluster.site.arg("off.data");
    cluster.site.agent_that_fails("off", &["--data-dir", &data]).refused(2, &["encrypted cluster", "--force"]);
    cluster.start("off", &["--force"]);
    cluster.assert_works(&SEATS);
}

#[test]
fn changing_the_key() {
    let mut cluster = Cluster::with_member_off(Cluster::start_encrypted);
    cluster.change_keyring(&SEATS, &["new", "old"]);
    cluster.await_keyring(&SEATS, "all live members use");
    cluster.await_keyring(&["a"], "before they return: off");
    cluster.change_keyring(&SEATS, &["new"]);
    cluster.await_keyring(&SEATS, "nothing to do");

    cluster.write_keyring("off", &["new"]);
    let options = ["--data-dir", &cluster.site.arg("off.data"), "--keyring", &cluster.site.arg("off.ring")];
    cluster.site.agent_that_fails("off", &options).refused(2, &["shares no key", "--force"]);
    cluster.start("off", &["--force"]);
    cluster.stop("off");
    cluster.start("off", &[]);
    cluster.assert_works(&SEATS);
}

#[test]
fn changing_the_key_by_invites() {
    let mut cluster = Cluster::with_member_off(Cluster::start_invited);
    for (step, words) in [("--add-key", "all live members use"), ("--first-key", "nothing to do")] {
        cluster.site.file("invite", cluster.agents["a"].run(&["invite", step]).ok().stdout);
        for agent in cluster.agents.values() {
            agent.run(&["reload"]).ok();
        }
        cluster.await_keyring(&SEATS, words);
    }
    let invite = cluster.site.arg("invite");
    cluster.start("off", &["--invite-file", &invite, "--force"]);
    cluster.assert_works(&SEATS);
}

#[test]
fn removing_a_machine_with_a_key_pair() {
    let mut cluster = Cluster::with_member_off(Cluster::start_signed);
    let staying = ["a", "b", "d"];
    cluster.start_signed("d");
    let removed = cluster.agents.remove("c").unwrap();
    cluster.change_members(&format!("deny {}", cluster.key_pair("c")));
    cluster.name_seats("a", &staying);
    cluster.change_keyring(&staying, &["new", "old"]);
    cluster.await_keyring(&staying, "all live members use");
    cluster.change_keyring(&staying, &["new"]);

    cluster.write_keyring("off", &["new"]);
    cluster.start_signed_with("off", &["--force"]);
    cluster.assert_works(&staying);
    assert_ne!(removed.run(&["get", "--agreed", "config", "--timeout", "500ms"]).code, 0);
}

#[test]
fn adding_key_pairs() {
    let mut cluster = Cluster::with_member_off(Cluster::start_encrypted);
    cluster.agents["c"].run(&["set", "--own", "mine", "v", "--wait", "all"]).ok();
    cluster.site.file("members", "unsigned\n");
    for name in SEATS {
        cluster.start_signed(name);
        cluster.agents["a"].run(&["committee", "a", "b", "c"]).ok();
    }
    for agent in cluster.agents.values() {
        agent.poll("the signatures", |agent| {
            agent.get("/v1/members")["members"].as_array()?.iter().all(|row| row["signed"] == true).then_some(())
        });
    }
    cluster.change_members("");
    for agent in cluster.agents.values() {
        agent.poll("the deletion", |agent| (agent.run(&["get", "@c/mine"]).code == 1).then_some(()));
    }

    cluster.start_signed("newcomer");
    cluster.start_signed("off");
    cluster.assert_works(&SEATS);
}

#[test]
fn adding_certificates_and_replacing_the_admitting_key() {
    let mut cluster = Cluster::with_member_off(Cluster::start_signed);
    let [first, second] = ["first", "second"].map(|name| cluster.key_pair(name));
    for name in SEATS {
        cluster.certify(name, "first");
        cluster.start_signed(name);
    }
    cluster.change_members(&format!("admit {first}"));

    cluster.change_members(&format!("admit {first}\nadmit {second}"));
    for name in SEATS {
        cluster.certify(name, "second");
        cluster.start_signed(name);
    }
    cluster.change_members(&format!("admit {second}"));

    cluster.certify("off", "second");
    cluster.start_signed("off");
    cluster.assert_works(&SEATS);
}

#[test]
fn a_members_file_that_needs_the_new_certificate_waits_for_the_restart() {
    let cluster = Cluster::started_by(Site::new(), Cluster::start_signed);
    cluster.site.file("members", format!("admit {}", cluster.key_pair("signer")));
    for name in SEATS {
        cluster.certify(name, "signer");
        assert_eq!(cluster.agents[name].ask(&["reload"])["needs_restart"], json!(["identity", "members"]));
    }
    cluster.assert_works(&SEATS);
}

#[test]
fn a_member_that_misses_the_last_step_of_a_removal_says_so() {
    let cluster = Cluster::new();
    cluster.change_keyring(&["a", "b"], &["new", "old"]);
    cluster.await_keyring(&["a"], "first in the keyring of c");
    cluster.change_keyring(&["a"], &["new"]);
    assert_eq!(cluster.agents["a"].ask(&["keyring"])["lines"][0]["members"], json!(["b"]));
    assert_eq!(["a", "b"].map(|name| has_problem(&cluster.agents[name], "key_rotation")), [false, true]);
}

#[test]
fn a_reload_reports_a_new_token_and_new_keys_without_effect() {
    let site = Site::new();
    let [old, new] = [1, 2].map(|byte| gossip_core::Keyring::line(&[byte; 32]));
    let ring = write_secret(&site, "ring", &old);
    let token = write_secret(&site, "token", "the-first-of-two-tokens");
    let founder = site.start("founder", &["--keyring", &ring]);
    let invite = write_secret(&site, "invite", &founder.run(&["invite", "--add-key"]).ok().stdout);
    let agent = site.start("a", &["--keyring", &ring, "--invite-file", &invite, "--http-token-file", &token]);

    site.file("ring", format!("{old}\n{new}"));
    site.file("token", "the-second-of-two-tokens");
    assert_eq!(agent.ask(&["reload"])["changed"], json!(["keyring", "http_token"]));
    for words in ["only that file counts", "not the first line"] {
        agent.poll(words, |agent| agent.log().contains(words).then_some(()));
    }
}

#[test]
fn the_recipe_of_the_job_queue_keeps_the_invite_out_of_the_environment() {
    let page = fs::read_to_string(crate::manual::root().join("docs/python.md")).unwrap();
    let recipe = page.split("\n## ").find(|section| section.starts_with("A job queue for a web service\n")).unwrap();
    assert!(recipe.contains("--invite-file mesh.invite --sealed-only") && !recipe.contains("GOSSIP_INVITE="));
}
