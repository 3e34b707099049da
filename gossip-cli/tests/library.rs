//! A member of `gossip-mesh` and an agent are equals in one cluster. `system-tests/example_service.sh` shows it with
//! real processes.

use gossip_mesh::queries::Query;
use gossip_mesh::{Config, Mesh};
use tokio::runtime::Runtime;

use crate::support::{Agent, PATIENCE, Site};

/// Starts a service in a runtime of its own. Dropping the runtime stops it without its last writes.
fn service(site: &Site, label: &str, contacts: &[&str]) -> (Runtime, Mesh) {
    let runtime = Runtime::new().unwrap();
    let builder = Mesh::builder("web-1").tag("role", "web").bind("127.0.0.1:0").config(Config::local()).cluster(label);
    let node = runtime.block_on(builder.join(contacts).data_dir(site.path("web-1")).start()).unwrap();
    node.serve("load", |_| async { Ok("0.25") }).unwrap();
    node.work("upper", 1, |job| async move { Ok(job.input.to_ascii_uppercase()) }).unwrap();
    (runtime, node)
}

fn prints(agent: &Agent, args: &[&str], text: &str) {
    agent.poll(text, |agent| agent.run(args).stdout.contains(text).then_some(()));
}

#[test]
fn an_agent_names_asks_and_employs_a_service_that_keeps_its_keys_and_tasks() {
    let site = Site::new();
    let agent = site.start("a", &["--on-query", "echo=cat"]);
    let label = agent.info()["cluster"].as_str().unwrap().to_string();
    let (runtime, node) = service(&site, &label, &[agent.addr()]);
    prints(&agent, &["members", "--name", "web-1"], "role=web");
    prints(&agent, &["query", "load"], "0.25");
    prints(&agent, &["submit", "--can", "upper", "--text", "page", "--wait"], "PAGE");
    agent.poll("all are reachable", |agent| (agent.run(&["reachability"]).code == 0).then_some(()));
    let task = runtime.block_on(async {
        assert_eq!(node.request_with("a", Query::new("echo", "hello").timeout(PATIENCE)).await.unwrap(), "hello");
        node.map::<u16>("port/").set("web", 8080).await.unwrap();
        node.submit("later", "kept").await.unwrap().id().to_string()
    });
    prints(&agent, &["get", "port/web"], "8080");

    agent.kill();
    drop((runtime, node));
    let (runtime, node) = service(&site, &label, &[]);
    assert_eq!(node.map::<u16>("port/").get("web"), Ok(Some(8080)));
    node.work("later", 1, |job| async { Ok(job.input) }).unwrap();
    let result = runtime.block_on(async { tokio::time::timeout(PATIENCE, node.task(&task).unwrap().result()).await });
    assert_eq!(result.unwrap().unwrap(), "kept");
}
