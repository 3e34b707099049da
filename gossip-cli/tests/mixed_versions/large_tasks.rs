//! A member of 0.1.1 gets only the tasks that it can handle.

use super::start;
use crate::support::Site;

#[test]
#[ignore = "needs a binary of the released version: run .ci/mixed VERSION"]
fn released_members_get_no_large_data() {
    let site = Site::unlabelled();
    let new = start(&site, "new-1", None, &[]);
    let [other, old] = ["new-2", "old-1"].map(|name| start(&site, name, Some(new.addr()), &[]));
    [&new, &other, &old].iter().for_each(|agent| agent.wait_for_alive(&["new-1", "new-2", "old-1"]));
    let _worker = old.stream(&["work", "--can", "count", "--", "wc", "-c"]);
    let large = new.run_with_input(&["submit", "--can", "count"], "x".repeat(500_000)).ok();
    assert!(large.stderr.contains("1 of 2 promised copies"), "{}", large.stderr);
    // The task has an idempotency key, which the released member does not get.
    let short = new.run(&["submit", "--can", "count", "--text", "abc", "--wait"]).ok();
    assert_eq!((short.stdout.trim(), short.stderr.as_str()), ("3", ""));
    new.poll("the reason", |new| new.run(&["tasks"]).stdout.contains("too large for the version").then_some(()));
    let _worker = other.stream(&["work", "--can", "count", "--", "wc", "-c"]);
    assert_eq!(new.run(&["task", "result", large.stdout.trim(), "--wait"]).ok().stdout.trim(), "500000");
    assert_eq!(old.ask(&["info"])["tasks"]["started"], 1);

    let _worker = other.stream(&["work", "--can", "fill", "--stream", "--", "head", "-c", "500000", "/dev/zero"]);
    let fill = ["submit", "--can", "fill", "--text", "", "--wait", "--retries", "0"];
    assert_eq!(new.run(&fill).ok().bytes.len(), 500_000);
    old.poll("the end", |old| old.run(&["tasks", "--all"]).stdout.contains("too large for this member").then_some(()));
    old.run(&fill).refused(1, &["too large for the version"]);
    assert_eq!(
        old.run_with_input(&["submit", "--can", "count", "--each-line", "--wait", "-k"], "a\nbc\n")
            .ok()
            .stdout
            .replace(' ', ""),
        "1\n2\n"
    );
}
