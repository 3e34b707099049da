//! Queries in a simulated cluster.

use std::time::Duration;

use gossip_core::Config;
use gossip_core::reserved::topic;
use gossip_member::Profile;
use gossip_member::query::{AskError, Counts, Dropped, Limits, News, Queries, Query, Question, Reply};
use gossip_sim::lab::{Lab, Step};

const S: Duration = Duration::from_secs(1);

/// A cluster in which the handler `echo` answers at once, and `hang` never does.
struct World {
    lab: Lab<Queries>,
    replies: Vec<Reply>,
    ends: Vec<Counts>,
    /// Questions whose handler runs, and their member.
    hanging: Vec<(usize, Question)>,
}

impl World {
    fn new(members: usize) -> Self {
        let mut world = Self { lab: Lab::new(1), replies: Vec::new(), ends: Vec::new(), hanging: Vec::new() };
        for member in 0..members {
            world.lab.start(member, 1, Config::lan(), (member > 0).then_some(0), |_| Queries::new(u64::MAX));
            let tags = [("half".to_owned(), (member % 2).to_string())].into();
            let metadata = Profile::new("n", tags).unwrap().encode(512).unwrap();
            world.lab.with(member, |_, node, now| node.set_metadata(now, &metadata)).unwrap().unwrap();
        }
        world.run(10 * S);
        world
    }

    fn ask(&mut self, query: Query) -> Result<(u64, usize), AskError> {
        self.lab.with(0, |queries, node, now| queries.ask(node, now, query)).unwrap()
    }

    fn dropped(&mut self, member: usize, why: Dropped) -> u64 {
        self.lab.with(member, |queries, _, _| queries.dropped(why)).unwrap()
    }

    fn run(&mut self, time: Duration) {
        let end = self.lab.now() + time;
        while let Some(Step::News(member)) = self.lab.run_until(end) {
            self.lab.with(member, |queries, node, now| match queries.poll_news().unwrap() {
                News::Question(question) if question.name == "other" => queries.decline(node, now, question),
                News::Question(question) => _ = queries.accept(node, now, question),
                News::Run(question) if question.name == "hang" => self.hanging.push((member, question)),
                News::Run(question) => {
                    let output = question.data.repeat(2);
                    queries.answer(node, now, question, Ok(output));
                }
                News::Reply { reply, .. } => self.replies.push(reply),
                News::Ended { counts, .. } => self.ends.push(counts),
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
    let mut world = World::new(6);
    (world.lab.network.loss, world.lab.network.repeated) = (0.1, 0.3);
    assert_eq!(world.ask(query("echo")), Ok((u64::MAX, 6)));
    world.run(10 * S);
    assert_eq!(world.ask(query("other")), Ok((0, 6)));
    world.run(10 * S);
    assert_eq!(world.ends, [Counts { answered: 6, ..counts(6, 6) }, Counts { no_handler: 6, ..counts(6, 6) }]);
    assert_eq!(world.replies.iter().filter(|reply| **reply == Reply::Answer(b"xx".to_vec())).count(), 6);
}

#[test]
fn only_members_with_the_tags_are_asked() {
    let mut world = World::new(5);
    for half in ["1", "none"] {
        world.ask(Query { tags: [("half".into(), half.into())].into(), ..query("echo") }).unwrap();
        world.run(S);
    }
    assert_eq!(world.ends, [Counts { answered: 2, ..counts(2, 2) }, counts(0, 0)]);
}

#[test]
fn a_query_ends_at_its_deadline_and_later_replies_are_dropped() {
    let mut world = World::new(2);
    world.ask(query("hang")).unwrap();
    world.run(19 * S);
    assert_eq!(world.ends, []);
    world.run(S);
    assert_eq!(world.ends, [counts(2, 2)]);
    let (member, question) = world.hanging.pop().unwrap();
    world.lab.with(member, |queries, node, now| queries.answer(node, now, question, Ok(Vec::new())));
    world.run(S);
    assert_eq!((world.replies.len(), world.dropped(0, Dropped::Unasked)), (2, 1));
}

#[test]
fn questions_wait_for_a_free_handler_and_are_refused_beyond_the_limit() {
    let mut world = World::new(1);
    world.lab.with(0, |queries, _, _| queries.set_limits(Limits { at_once: 1, waiting: 1 }));
    for name in ["hang", "echo", "echo"] {
        world.ask(query(name)).unwrap();
        world.run(S);
    }
    assert_eq!(world.ends, [Counts { failed: 1, ..counts(1, 1) }]);
    let (_, question) = world.hanging.pop().unwrap();
    world.lab.with(0, |queries, node, now| queries.answer(node, now, question, Ok(vec![0; 5000])));
    world.run(S);
    assert_eq!(world.ends[1..], [Counts { failed: 1, ..counts(1, 1) }, Counts { answered: 1, ..counts(1, 1) }]);
    assert_eq!(world.lab.with(0, |queries, _, _| queries.load()), Some((0, 0)));
}

#[test]
fn no_handler_runs_for_a_member_that_is_gone() {
    let mut world = World::new(2);
    world.ask(query("hang")).unwrap();
    world.lab.crash(0);
    world.run(10 * S);
    assert_eq!((world.hanging.len(), world.dropped(1, Dropped::Late)), (0, 1));
    assert_eq!(world.lab.with(1, |queries, _, _| queries.load()), Some((0, 0)));
}

#[test]
fn bad_queries_are_refused_and_bad_questions_are_counted() {
    let mut world = World::new(2);
    assert_eq!(world.ask(Query { timeout: Duration::ZERO, ..query("echo") }), Err(AskError::Timeout));
    assert!(matches!(world.ask(Query { data: vec![0; 2000], ..query("echo") }), Err(AskError::Broadcast(_))));
    for question in [&b"no json\n"[..], b"{\"id\":1,\"name\":\"hang\",\"ms\":5,\"until\":9}\n"] {
        world.lab.with(0, |_, node, now| node.broadcasts_mut(now).send(topic::QUERY, question)).unwrap().unwrap();
    }
    world.run(S);
    assert_eq!([Dropped::Malformed, Dropped::Late].map(|why| world.dropped(1, why)), [1, 1]);
    let ids: Vec<u64> = (0..64).map(|_| world.ask(query("hang")).unwrap().0).collect();
    assert_eq!(world.ask(query("hang")), Err(AskError::TooMany));
    world.lab.with(0, |queries, _, _| queries.cancel(ids[0]));
    assert!(world.ask(query("hang")).is_ok());
}

#[test]
fn a_request_goes_to_one_member_and_ends_when_it_cannot_arrive() {
    let mut world = World::new(3);
    let to = world.lab.with(1, |_, node, _| node.identity().id).unwrap();
    let request = |world: &mut World, name: &str| {
        let query = Query { name: name.into(), data: b"ab".into(), tags: [].into(), timeout: 60 * S };
        world.lab.with(0, |queries, node, now| queries.request(node, now, to, query)).unwrap().unwrap();
        world.run(10 * S);
        std::mem::take(&mut world.replies)
    };
    assert_eq!(request(&mut world, "echo"), [Reply::Answer(b"abab".into())]);
    assert_eq!(request(&mut world, "other"), [Reply::NoHandler]);
    world.lab.crash(1);
    assert!(matches!(&request(&mut world, "echo")[..], [Reply::Failed(why)] if why.contains("not delivered")));
    assert!(world.ends.len() == 3 && world.ends.iter().all(|counts| counts.asked == 1));
}
