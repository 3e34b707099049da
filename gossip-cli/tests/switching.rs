//! Importing the data of Consul and etcd. The dumps were written by Consul 1.7.3 and etcd 3.4.16.

use gossip_conformance::machine::{Need, lacks};

use crate::manual::{Shell, blocks};
use crate::support::Site;

const CONSUL_DUMP: &str = include_str!("switching/consul.json");
const ETCD_DUMP: &str = include_str!("switching/etcd.json");
/// The contents of both dumps. In etcd, each key begins with a slash.
const ENTRIES: [(&str, &[u8]); 5] = [
    ("app/binary", b"\x00\xff\xfe\x80\n"),
    ("app/empty", b""),
    ("app/grün", "grün\n".as_bytes()),
    ("app/json", br#"{ "a": 1.10 }"#),
    ("app/port", b"8080"),
];

#[test]
fn the_recipes_for_consul_and_etcd_keep_every_byte() {
    if lacks(Need::Program("python3")) {
        return;
    }
    let mut shell = Shell::new(false);
    shell.start("exec gossip agent --name a --bind 127.0.0.1:7001");

    for (program, dump, prefix) in [("consul", CONSUL_DUMP, ""), ("etcdctl", ETCD_DUMP, "/")] {
        let dump = shell.site.file("dump", dump);
        let recipe = blocks("docs/switching.md", "sh").into_iter().find(|block| block.starts_with(program)).unwrap();
        shell.run(&format!("set -e\nexec 2>&1\n{program}() {{ cat {dump}; }}\n{recipe}"), "imported 5 entries…");

        for (key, value) in ENTRIES {
            shell.run(&format!("gossip get --raw {prefix}{key} > value"), "");
            assert_eq!(std::fs::read(shell.site.path("value")).unwrap(), value, "{prefix}{key}");
        }
    }
}

#[test]
fn importing_an_unconverted_dump_points_to_its_recipe() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let import = |args: &[&str], dump| agent.run_with_input(&[&["import", "-"], args].concat(), dump);

    assert!(import(&["--key", "key"], CONSUL_DUMP).ok().stderr.contains("\"From Consul\" in docs/switching.md"));
    assert!(import(&[], ETCD_DUMP).ok().stderr.contains("\"From etcd\" in docs/switching.md"));
    import(&[], CONSUL_DUMP).refused(2, &["From Consul", "nothing was imported"]);
    import(&["--key", "key"], ETCD_DUMP).refused(2, &["From etcd", "nothing was imported"]);
}
