//! The status page in a real browser. Without Chromium and its driver, only the HTTP response is tested.

use std::io::{BufRead as _, BufReader, Lines, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, ChildStdout, Stdio};

use gossip_conformance::child::child_command;
use gossip_conformance::machine::skip;

use crate::access::{TOKEN, read_only, token_file};
use crate::support::{Agent, PATIENCE, Site};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Flags that keep the browser from any contact but the page.
const FLAGS: [&str; 7] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
];

/// A browser under the control of its driver, with a profile of its own.
struct Browser {
    driver: Child,
    port: u16,
    session: String,
    /// The driver's output, which must stay open.
    _output: Lines<BufReader<ChildStdout>>,
    _profile: TempDir,
}

impl Browser {
    /// Starts the browser, or says why the test is skipped.
    fn start() -> Option<Self> {
        let mut command = child_command("chromedriver");
        let started = command.arg("--port=0").stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        let Ok(mut driver) = started else {
            skip("chromedriver; Debian has it in chromium-driver");
            return None;
        };
        let mut output = BufReader::new(driver.stdout.take().expect("piped")).lines();
        let ready = output.by_ref().map_while(Result::ok).find_map(|line| {
            let port = line.split("started successfully on port ").nth(1)?;
            port.trim_end_matches('.').parse().ok()
        });
        let profile = tempfile::tempdir().expect("a temporary folder");
        let mut flags: Vec<String> = FLAGS.iter().map(ToString::to_string).collect();
        flags.push(format!("--user-data-dir={}", profile.path().display()));
        if rustix::process::getuid().is_root() {
            flags.push("--no-sandbox".into());
        }
        let port = ready.expect("the driver names its port");
        let mut browser = Self { driver, port, session: String::new(), _output: output, _profile: profile };
        let options = json!({ "goog:chromeOptions": { "args": flags }, "goog:loggingPrefs": { "browser": "ALL" } });
        let session = browser.call("POST", "", &json!({ "capabilities": { "alwaysMatch": options } }));
        browser.session = format!("/{}", session["sessionId"].as_str().unwrap_or_else(|| panic!("{session}")));
        Some(browser)
    }

    /// Sends a command of the `WebDriver` protocol, and returns its value.
    fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if method == "POST" { body.to_string() } else { String::new() };
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).expect("the driver listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a time limit");
        let head = format!("{method} /session{}{path} HTTP/1.1\r\nHost: localhost\r\n", self.session);
        let rest = format!("Connection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all((head + &rest).as_bytes()).expect("the driver reads");
        // The driver keeps the connection open, so the length says where the answer ends.
        let (mut stream, mut line, mut len) = (BufReader::new(stream), String::new(), 0);
        while line != "\r\n" {
            line.clear();
            stream.read_line(&mut line).expect("the driver answers");
            if let Some((_, value)) =
                line.split_once(':').filter(|(name, _)| name.eq_ignore_ascii_case("content-length"))
            {
                len = value.trim().parse().expect("a length");
            }
        }
        let mut body = vec![0; len];
        stream.read_exact(&mut body).expect("the driver answers");
        let mut answer: Value = serde_json::from_slice(&body).expect("an answer is JSON");
        answer["value"].take()
    }

    fn open(&self, agent: &Agent) {
        let url = format!("http://{}/", agent.ready["http"].as_str().expect("it answers HTTP"));
        self.call("POST", "/url", &json!({ "url": url }));
    }

    /// Sends a command that changes the emulated device.
    fn emulate(&self, command: &str, parameters: &Value) {
        self.call("POST", "/goog/cdp/execute", &json!({ "cmd": format!("Emulation.{command}"), "params": parameters }));
    }

    /// Runs a script in the page, which returns a value.
    fn run(&self, script: &str) -> Value {
        self.call("POST", "/execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Waits until a condition is true in the page, which asks again after each change of the document.
    #[track_caller]
    fn wait(&self, condition: &str) {
        let script = format!(
            "const done = arguments[0], look = () => ({condition}) && (watcher.disconnect(), done(true));
             const watcher = new MutationObserver(look);
             watcher.observe(document, {{ subtree: true, childList: true, attributes: true, characterData: true }});
             look();"
        );
        let found = self.call("POST", "/execute/async", &json!({ "script": script, "args": [] }));
        assert_eq!(found, true, "{condition} in {}", self.run("return document.body.innerText"));
    }

    /// Messages of the browser's console, among them refusals of the page's policy.
    fn console(&self) -> Value {
        self.call("POST", "/se/log", &json!({ "type": "browser" }))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !self.session.is_empty() {
            self.call("DELETE", "", &Value::Null);
        }
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

#[test]
fn the_page_needs_nothing_else_and_allows_nothing_else() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let answer = agent.http_get("/");
    assert_eq!((answer.status, answer.kind.as_str()), (200, "text/html; charset=utf-8"));
    let policy = answer.field("content-security-policy").unwrap();
    let nonce = policy.split("script-src 'nonce-").nth(1).and_then(|rest| rest.split('\'').next()).unwrap();
    assert!(policy.starts_with("default-src 'none';") && policy.contains("frame-ancestors 'none'"), "{policy}");
    assert_eq!(answer.body.matches(&format!("nonce=\"{nonce}\"")).count(), 2);
    assert!(!answer.body.contains("{nonce}") && !answer.body.contains("src=") && !answer.body.contains("@import"));
    assert_ne!(agent.http_get("/").field("content-security-policy"), Some(policy));
    let foreign = [("Sec-Fetch-Site", "cross-site"), ("Sec-Fetch-Mode", "no-cors")];
    assert_eq!(agent.http("GET", "/v1/diff?member=a", &foreign, "").status, 403);
}

#[test]
fn the_page_shows_members_keys_and_events_as_text() {
    let Some(browser) = Browser::start() else { return };
    let site = Site::with_failure_detection();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let (markup, join) = ("<img src=x onerror=document.title='run'>", ["--join", agent.addr()]);
    let named = site.start("b", &[&join[..], &["--tag", &format!("note={markup}")]].concat());
    let other = site.start("c", &join);
    agent.wait_for_alive(&["b", "c"]);
    browser.open(&agent);
    browser.wait("document.getElementById('verdict').textContent === 'All 3 members alive'");
    browser.wait("document.getElementById('compared').textContent === 'No live member lacks writes.'");
    assert_eq!(browser.run("return document.querySelectorAll('.dot').length"), 3);
    browser.wait("document.querySelectorAll('.peak')[2].textContent === 'peak 0 /s'");
    named.run(&["set", "k", markup]).ok();
    browser.wait("document.getElementById('events').textContent.includes('k = <img src=x')");
    named.run(&["publish", "news", "--text", markup]).ok();
    browser.wait("document.getElementById('events').textContent.includes('b to news: <img src=x')");
    assert_eq!(browser.run("return document.querySelectorAll('img').length"), 0);
    // The keyboard reaches a member, and makes it the centre of the map.
    browser.run("document.querySelector('#rows tr:nth-child(2) button').focus()");
    let enter = json!([{ "type": "keyDown", "value": "\u{e007}" }, { "type": "keyUp", "value": "\u{e007}" }]);
    browser.call("POST", "/actions", &json!({ "actions": [{ "type": "key", "id": "keys", "actions": enter }] }));
    browser.wait("document.querySelector('.dot.centre text').textContent === 'b'");
    browser.wait("document.activeElement.textContent === 'b'");
    other.kill();
    browser.wait("document.querySelector('.dot.down text')?.textContent === 'c'");
    browser.wait("document.getElementById('problems').textContent.includes('gossip members --why')");

    // More writes than a list holds leave the crash in sight.
    browser.wait("document.getElementById('events').innerText.includes('c down')");
    let keys: Value = (0..250).map(|number| (format!("flood/{number}"), "v")).collect();
    agent.run_with_input(&["import", "-"], keys.to_string()).ok();
    browser.wait("document.getElementById('data-events').childElementCount === 200");
    browser.wait("document.querySelector('.event.diverged')?.textContent.includes('writes are missing at')");
    let visible = browser.run("return document.getElementById('events').innerText").to_string();
    assert!(visible.contains("c down") && !visible.contains("flood/"), "{visible}");
    assert_eq!(browser.console(), json!([]));
}

#[test]
fn the_page_works_on_the_read_only_port_and_with_a_token() {
    let Some(browser) = Browser::start() else { return };
    let site = Site::new();
    let mut agent = read_only(&site, &["--http", "127.0.0.1:0", "--http-token-file", &token_file(&site, TOKEN)]);
    browser.open(&agent);
    browser.wait("document.getElementById('verdict').textContent === 'All 1 member alive'");
    browser.wait("document.getElementById('events').textContent.includes('no events')");
    agent.ready["http"] = format!("me:{TOKEN}@{}", agent.info()["http"].as_str().unwrap()).into();
    browser.open(&agent);
    browser.wait("document.getElementById('verdict').textContent === 'All 1 member alive'");
    agent.run(&["set", "k", "v"]).ok();
    browser.wait("document.getElementById('events').textContent.includes('k = v')");
}

#[test]
fn the_page_agrees_with_top_and_breaks_no_word() {
    let Some(browser) = Browser::start() else { return };
    let site = Site::new();
    let agent = site.start("web-1", &["--http", "127.0.0.1:0"]);
    let join = ["--join", agent.addr()];
    let other = site.start("worker-pool-7f9c", &[&join[..], &["--tag", "zone=eu-central-1"]].concat());
    let _third = site.start("cache-frankfurt-11", &join);
    agent.wait_for_alive(&["worker-pool-7f9c", "cache-frankfurt-11"]);
    other.wait_for_alive(&["web-1", "cache-frankfurt-11"]);
    agent.run(&["committee", "web-1"]).ok();
    agent.run_with_input(&["propose", "-"], "restart all web-servers\n").ok();
    let _worker = other.stream_of_text(&["work", "--can", "slow", "--slots", "2", "--", "tail", "-f", "/dev/null"]);
    agent.run(&["submit", "--can", "slow", "--text", "x"]).ok();
    agent.run(&["submit", "--can", "nobody-can-this", "--text", "x"]).ok();
    other.run(&["submit", "--can", "fly", "--text", "x"]).ok();

    browser.open(&agent);
    for line in ["1 waiting, 1 running, 1 kept for other members, 0 ended", "1 worker with 2 slots, 1 busy"] {
        browser.wait(&format!("document.querySelector('main').textContent.includes('{line}')"));
        assert!(agent.run(&["top"]).ok().stdout.contains(line), "{line}");
    }
    agent.poll("the same number of keys", |agent| {
        let keys = format!(" {} key", agent.ask(&["top"])["status"]["keys"]);
        browser.run("return document.getElementById('problems').textContent").as_str()?.contains(&keys).then_some(())
    });
    browser.wait("document.querySelector('#votes-rows th')?.textContent === 'restart all web-servers'");
    browser.wait("document.querySelector('#skills-rows').lastChild?.textContent === 'slow00100–'");
    browser.wait("document.querySelector('#tasks-rows .copy') && document.querySelector('#map .zone')");

    browser.wait("document.getElementById('committee').textContent.endsWith('1 seat: web-1; 0 more may fail')");

    // The id of a task can be read, and stays selected when its row is drawn again.
    let id = agent.ask(&["top"])["tasks"][0]["task"].take();
    browser.run(&format!(
        "window.cell = [...document.querySelectorAll('.task-id')].find((cell) => cell.innerText === {id});
         getSelection().selectAllChildren(cell)"
    ));
    browser.wait("!cell.isConnected");
    assert_eq!(browser.run("return String(getSelection()).trim()"), id);

    // The dots of the map must not be on their way while they are measured.
    browser
        .emulate("setEmulatedMedia", &json!({ "features": [{ "name": "prefers-reduced-motion", "value": "reduce" }] }));
    for width in [390, 1360] {
        let screen = json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        browser.emulate("setDeviceMetricsOverride", &screen);
        browser.run("dispatchEvent(new Event('resize'))");
        assert_eq!(browser.run(include_str!("page/layout.js")), json!([]), "at {width} px");
    }

    agent.run(&["committee", "web-1", "worker-pool-7f9c"]).ok();
    browser.wait(
        "document.querySelector('.event.seats > span')?.textContent === 'web-1, worker-pool-7f9c; before: web-1'",
    );
}
