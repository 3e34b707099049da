//! The HTTP responses for the status page. `system-tests/status_page` tests the page in a browser.

use crate::support::Site;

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
