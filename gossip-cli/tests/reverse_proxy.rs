//! The HTTP API behind nginx, with the configuration from the manual.

use std::io::{BufRead as _, BufReader};
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks};

use crate::support::{PATIENCE, Site, until};

const TOKEN: &str = "0123456789abcdef0123";

/// A process that ends with the test.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Starts nginx with the manual's `server` block, which listens on the site's `proxy.sock` instead of port 443.
fn start_nginx(site: &Site, upstream: &str) -> Process {
    let manual = std::fs::read_to_string(crate::manual::root().join("docs/security.md")).unwrap();
    let server = manual.split("```nginx\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let server = server
        .replace("listen 443", &format!("listen unix:{}", site.arg("proxy.sock")))
        .replace("/etc/nginx/gossip", &site.arg("gossip"))
        .replace("127.0.0.1:7980", upstream);
    let temp_paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {};", site.arg(kind)))
        .concat();
    let main = format!("daemon off; master_process off; pid {}; events {{}}", site.arg("nginx.pid"));
    let config = site.file("nginx.conf", format!("{main} http {{ access_log off; {temp_paths} {server} }}"));

    let mut openssl = child_command("openssl");
    openssl.args("req -x509 -nodes -newkey rsa:2048 -subj /CN=localhost".split(' '));
    openssl.args(["-keyout", &site.arg("gossip.key"), "-out", &site.arg("gossip.crt")]);
    assert!(openssl.output().unwrap().status.success());

    let nginx = Process(child_command("nginx").args(["-e", "stderr", "-c", &config]).spawn().unwrap());
    until("nginx listens", || UnixStream::connect(site.path("proxy.sock")).is_ok());
    nginx
}

#[test]
fn stream_passes_through_nginx_without_buffering() {
    if ["nginx", "openssl", "curl"].into_iter().any(|program| lacks(Need::Program(program))) {
        return;
    }
    let site = Site::new();
    let token_file = crate::access::token_file(&site, TOKEN);
    let agent = site.start("a", &["--http", "127.0.0.1:0", "--http-token-file", &token_file]);
    let _nginx = start_nginx(&site, agent.ready["http"].as_str().unwrap());

    let mut curl = child_command("curl");
    curl.args(["--silent", "--no-buffer", "--max-time", &PATIENCE.as_secs().to_string()]);
    curl.args(["--unix-socket", &site.arg("proxy.sock"), "--cacert", &site.arg("gossip.crt"), "--noproxy", "*"]);
    curl.args(["--header", &format!("Authorization: Bearer {TOKEN}"), "https://localhost/v1/watch"]);
    let mut curl = Process(curl.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(curl.0.stdout.take().unwrap()).lines().map_while(Result::ok);

    assert!(lines.next().is_some(), "the stream has not started");
    agent.set("greeting", "hello");
    assert!(lines.any(|line| line.contains("greeting")));
}

#[test]
fn only_streams_disable_proxy_buffering() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    assert_eq!(agent.http("HEAD", "/v1/watch", &[], "").field("x-accel-buffering"), Some("no"));
    assert_eq!(agent.http_get("/v1/status").field("x-accel-buffering"), None);
}
