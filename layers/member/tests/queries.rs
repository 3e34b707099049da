//! Queries in a simulated cluster.

use std::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::reserved::topic;
use gossip_core::{Instant, Node, NodeId};
use gossip_member::Output;
use gossip_member::query::{AskError, Counts, Dropped, Limits, News, Queries, Query, Question, Reply};
use gossip_sim::internal::world::{Application, World};

const S: Duration = Duration::from_secs(1);

/// A cluster in which the handler `echo` answers at once, and `hang` never does.
struct Cluster {
    world: World,
    replies: Vec<Reply>,
    ends: Vec<Counts>,
    silent: Vec<NodeId>,
    /// Questions whose handler runs, and their member.
    hanging: Vec<(usize, Question)>,
}

impl Cluster {
    fn new(members: usize) -> Self {
        let world = World::new(1);
        let mut cluster =
            Self { world, replies: Vec::new(), ends: Vec::new(), silent: Vec::new(), hanging: Vec::new() };
        for member in 0..members {
            let mut settings = cluster.world.settings(member);
            settings.profile.tags = [("half".to_owned(), (member % 2).to_string())].into();
            cluster.world.start(member, settings, (member > 0).then_some(0));
            // The second query's id wraps around.
            cluster.with(member, |queries, _, _| *queries = Queries::new(u64::MAX));
        }
        cluster.run(10 * S);
        cluster
    }

    fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Queries, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(member, |services, node, now| f(services.queries(), node, now))
    }

    fn ask(&mut self, query: Query) -> Result<(u64, usize), AskError> {
        self.with(0, |queries, node, now| queries.ask(node, now, query))
    }

    fn dropped(&mut self, member: usize, why: Dropped) -> u64 {
        self.with(member, |queries, _, _| queries.dropped(why))
    }
}

impl Application for Cluster {
    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            let Output::Query(news) = output else { continue };
            self.world.with_member(member, |services, node, now| match news {
                News::Question(question) if question.name == "other" => services.queries().decline(node, now, question),
                News::Question(question) => _ = services.queries().accept(node, now, question),
                News::Run(question) if question.name == "hang" => self.hanging.push((member, question)),
                News::Run(question) => {
                    let output = question.data.repeat(2);
                    services.queries().answer(node, now, question, Ok(output));
                }
                News::Reply { reply, .. } => self.replies.push(reply),
                News::Ended { counts, silent, .. } => {
                    self.ends.push(counts);
                    self.silent.extend(silent);
                }
                other => panic!("{other:?}"),
            });
        }
    }
}

fn query(name: &str) -> Query {
    Query { name: name.into(), data: b"x".to_vec(), tags: [].into(), timeout: 20 * S }
}

fn counts(asked: usize, acknowledged: usize) -> Counts {
    Counts { asked, acknowledged, ..Counts::default() }
}

#[test]
fn each_member_answers_once_although_packets_are_lost_and_repeated() {
    let mut cluster = Cluster::new(6);
    (cluster.world.network.loss, cluster.world.network.repeated) = (0.1, 0.3);
    assert_eq!(cluster.ask(query("echo")), Ok((u64::MAX, 6)));
    cluster.run(10 * S);
    assert_eq!(cluster.ask(query("other")), Ok((0, 6)));
    cluster.run(10 * S);
    assert_eq!(cluster.ends, [Counts { answered: 6, ..counts(6, 6) }, Counts { no_handler: 6, ..counts(6, 6) }]);
    assert_eq!(cluster.replies.iter().filter(|reply| **reply == Reply::Answer(b"xx".to_vec())).count(), 6);
}

#[test]
fn only_members_with_the_tags_are_asked() {
    let mut cluster = Cluster::new(5);
    for half in ["1", "none"] {
        cluster.ask(Query { tags: [("half".into(), half.into())].into(), ..query("echo") }).unwrap();
        cluster.run(S);
    }
    assert_eq!(cluster.ends, [Counts { answered: 2, ..counts(2, 2) }, counts(0, 0)]);
}

#[test]
fn a_query_ends_at_its_deadline_and_later_replies_are_dropped() {
    let mut cluster = Cluster::new(2);
    cluster.ask(query("hang")).unwrap();
    cluster.run(19 * S);
    assert_eq!(cluster.ends, []);
    cluster.run(S);
    assert_eq!(cluster.ends, [counts(2, 2)]);
    assert_eq!(cluster.silent.len(), 2);
    let (member, question) = cluster.hanging.pop().unwrap();
    cluster.with(member, |queries, node, now| queries.answer(node, now, question, Ok(Vec::new())));
    cluster.run(S);
    assert_eq!((cluster.replies.len(), cluster.dropped(0, Dropped::Unasked)), (2, 1));
}

#[test]
fn a_crashed_member_is_silent_but_a_bare_node_is_not() {
    let mut cluster = Cluster::new(4);
    cluster.with(2, |_, node, now| node.set_profile(now, br#"{"v":1,"n":"bare"}"#)).unwrap();
    cluster.run(5 * S);
    let crashed = cluster.world.id(1);
    cluster.world.crash(1);
    cluster.world.crash(2);
    cluster.ask(query("echo")).unwrap();
    cluster.run(21 * S);
    assert_eq!((cluster.ends[0].answered, cluster.silent), (2, vec![crashed]));
}

#[test]
fn a_member_that_leaves_meanwhile_is_not_silent_even_if_it_returns() {
    let mut cluster = Cluster::new(2);
    cluster.ask(Query { tags: [("half".into(), "1".into())].into(), ..query("hang") }).unwrap();
    cluster.run(S);
    cluster.with(1, |_, node, now| node.leave(now));
    cluster.run(5 * S);
    cluster.world.crash(1);
    let settings = cluster.world.settings(1);
    cluster.world.start(1, settings, [0]);
    cluster.run(15 * S);
    assert_eq!(cluster.with(0, |_, node, _| node.members().live()), 2);
    assert_eq!((cluster.ends, cluster.silent), (vec![counts(1, 1)], vec![]));
}

#[test]
fn a_draining_member_does_not_fail_a_query() {
    let mut cluster = Cluster::new(2);
    // The running handler keeps the member draining.
    cluster.ask(query("hang")).unwrap();
    cluster.run(S);
    cluster.world.stop(1);
    cluster.ask(query("echo")).unwrap();
    cluster.run(S);
    assert_eq!(cluster.ends, [Counts { answered: 1, ..counts(2, 2) }]);
    assert!(!cluster.replies.iter().any(|reply| matches!(reply, Reply::Failed(_))));
}

#[test]
fn questions_wait_for_a_free_handler_and_are_refused_beyond_the_limit() {
    let mut cluster = Cluster::new(1);
    cluster.with(0, |queries, _, _| queries.set_limits(Limits { at_once: 1, waiting: 1 }));
    for name in ["hang", "echo", "echo"] {
        cluster.ask(query(name)).unwrap();
        cluster.run(S);
    }
    assert_eq!(cluster.ends, [Counts { failed: 1, ..counts(1, 1) }]);
    let (_, question) = cluster.hanging.pop().unwrap();
    cluster.with(0, |queries, node, now| queries.answer(node, now, question, Ok(vec![0; 5000])));
    cluster.run(S);
    assert_eq!(cluster.ends[1..], [Counts { failed: 1, ..counts(1, 1) }, Counts { answered: 1, ..counts(1, 1) }]);
    assert_eq!(cluster.with(0, |queries, _, _| queries.load()), (0, 0));
}

#[test]
fn no_handler_runs_for_a_member_that_is_gone() {
    let mut cluster = Cluster::new(2);
    cluster.ask(query("hang")).unwrap();
    cluster.world.crash(0);
    cluster.run(10 * S);
    assert_eq!((cluster.hanging.len(), cluster.dropped(1, Dropped::Late)), (0, 1));
    assert_eq!(cluster.with(1, |queries, _, _| queries.load()), (0, 0));
}

#[test]
fn bad_queries_are_refused_and_bad_questions_are_counted() {
    let mut cluster = Cluster::new(2);
    assert_eq!(cluster.ask(Query { timeout: Duration::ZERO, ..query("echo") }), Err(AskError::Timeout));
    assert!(matches!(cluster.ask(Query { data: vec![0; 2000], ..query("echo") }), Err(AskError::Broadcast(_))));
    for question in [&b"no json\n"[..], b"{\"id\":1,\"name\":\"hang\",\"ms\":5,\"until\":9}\n"] {
        cluster.with(0, |_, node, now| node.broadcasts_mut(now).send(topic::QUERY, question)).unwrap();
    }
    cluster.run(S);
    assert_eq!([Dropped::Malformed, Dropped::Late].map(|why| cluster.dropped(1, why)), [1, 1]);
    let ids: Vec<u64> = (0..64).map(|_| cluster.ask(query("hang")).unwrap().0).collect();
    assert_eq!(cluster.ask(query("hang")), Err(AskError::TooMany));
    cluster.with(0, |queries, _, _| queries.cancel(ids[0]));
    assert!(cluster.ask(query("hang")).is_ok());
}

#[test]
fn a_request_goes_to_one_member_and_ends_when_it_cannot_arrive() {
    let mut cluster = Cluster::new(3);
    let to = cluster.with(1, |_, node, _| node.identity().id);
    let request = |cluster: &mut Cluster, name: &str| {
        let query = Query { name: name.into(), data: b"ab".into(), tags: [].into(), timeout: 60 * S };
        cluster.with(0, |queries, node, now| queries.request(node, now, to, query)).unwrap();
        cluster.run(10 * S);
        std::mem::take(&mut cluster.replies)
    };
    assert_eq!(request(&mut cluster, "echo"), [Reply::Answer(b"abab".into())]);
    assert_eq!(request(&mut cluster, "other"), [Reply::NoHandler]);
    cluster.world.crash(1);
    assert!(matches!(&request(&mut cluster, "echo")[..], [Reply::Failed(why)] if why.contains("may not have")));
    assert_eq!(cluster.silent, [to]);
    assert!(cluster.ends.len() == 3 && cluster.ends.iter().all(|counts| counts.asked == 1));
}
