//! Importing the data of Consul and etcd. The dumps were written by Consul 1.7.3 and etcd 3.4.16.

use gossip_conformance::machine::{Need, lacks};
use serde_json::{Value, json};

use crate::manual::{Shell, blocks, released_or};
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

/// Returns the block of the manual that begins by running this program.
fn recipe_for(program: &str) -> String {
    let page = released_or("docs/switching.md", "docs/comparison.md");
    blocks(page, "sh").into_iter().find(|block| block.starts_with(program)).expect("the manual has the recipe")
}

#[test]
fn the_recipes_for_consul_and_etcd_keep_every_byte() {
    if lacks(Need::Program("python3")) {
        return;
    }
    let mut shell = Shell::new(false);
    shell.start("exec gossip agent --name a --bind 127.0.0.1:7001");

    for (program, dump, prefix) in [("consul", CONSUL_DUMP, ""), ("etcdctl", ETCD_DUMP, "/")] {
        let dump = shell.site.file("dump", dump);
        let recipe = recipe_for(program);
        shell.run(&format!("set -e\nexec 2>&1\n{program}() {{ cat {dump}; }}\n{recipe}"), "imported 5 entries…");

        for (key, value) in ENTRIES {
            shell.run(&format!("gossip get --raw {prefix}{key} > value"), "");
            assert_eq!(std::fs::read(shell.site.path("value")).unwrap(), value, "{prefix}{key}");
        }
    }
}

#[test]
fn the_recipes_leave_out_and_name_locks_and_leased_keys() {
    if lacks(Need::Program("python3")) {
        return;
    }
    let mut shell = Shell::new(false);
    shell.start("exec gossip agent --name a --bind 127.0.0.1:7001");

    let mut consul: Value = serde_json::from_str(CONSUL_DUMP).unwrap();
    consul[0]["flags"] = json!(0x2ddc_cbc0_58a5_0c18_u64);
    consul[1]["flags"] = json!(0xe0f6_9a2b_aa41_4de0_u64);
    consul[2]["flags"] = json!(42);
    let mut etcd: Value = serde_json::from_str(ETCD_DUMP).unwrap();
    etcd["kvs"][0]["lease"] = json!(7_587_852_521_871_126_277_u64);
    etcd["kvs"][1]["lease"] = json!(1);
    etcd["kvs"][2]["lease"] = json!(0);

    for (program, dump, prefix) in [("consul", consul, ""), ("etcdctl", etcd, "/")] {
        let dump = shell.site.file("dump", dump.to_string());
        let recipe = recipe_for(program);
        shell.run(&format!("set -e\nexec 2>skipped\n{program}() {{ cat {dump}; }}\n{recipe}"), "imported 3 entries…");

        let skipped = std::fs::read_to_string(shell.site.path("skipped")).unwrap();
        let names: Vec<&str> = skipped.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(names, [format!("{prefix}app/binary"), format!("{prefix}app/empty")]);
    }
}

#[test]
fn an_unconverted_dump_is_refused_with_its_recipe_unless_forced() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let import = |args: &[&str], dump| agent.run_with_input(&[&["import", "-"], args].concat(), dump);

    for (dump, recipe) in [(CONSUL_DUMP, "From Consul"), (ETCD_DUMP, "From etcd")] {
        for args in [&[][..], &["--key", "key"]] {
            import(args, dump).refused(2, &[recipe, "docs/comparison.md", "nothing was imported"]);
        }
    }
    assert_eq!(agent.run(&["list"]).ok().stdout, "");

    assert_eq!(import(&["--key", "key", "--force"], CONSUL_DUMP).ok().stderr, "");
    assert!(agent.run(&["get", "app/port"]).ok().stdout.contains("ODA4MA=="));
}
