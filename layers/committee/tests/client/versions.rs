//! What members of 0.1.8 need from this version, and how it treats older ones. See section 21 of `docs/internals/wire-format.md`.

use gossip_committee::{PORT, Trouble};
use gossip_core::direct::Direct;
use gossip_core::{Event, Layer as _};
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

/// The message of kind 9, with the flag 0.
const VERSION: [u8; 2] = [9, 0];
const DIGEST_KIND: u8 = 13;

/// Returns the payload of a direct message of the committee.
fn payload(event: &Event<u64>) -> Option<&[u8]> {
    match event {
        Event::Direct(direct) if direct.port == PORT => Some(&direct.data),
        _ => None,
    }
}

/// Whether consensus messages end with anything but [`VERSION`] and an optional digest at a height below 128.
fn lacks_version(event: &Event<u64>) -> bool {
    let Some((committee, messages)) = payload(event).and_then(|data| data.split_first_chunk::<8>()) else {
        return false;
    };
    let is_bootstrap = *committee == [0; 8];
    let precedes_digest = |(rest, digest): (&[u8], &[u8; 10])| digest[0] == DIGEST_KIND && rest.ends_with(&VERSION);
    !(is_bootstrap || messages.ends_with(&VERSION) || messages.split_last_chunk().is_some_and(precedes_digest))
}

/// Passes a member the committee's number and these messages, as if `from` had sent them.
fn deliver(cluster: &mut Cluster, from: usize, to: usize, number: u64, messages: &[u8]) {
    let from = cluster.world.identity(from);
    let data = [&number.to_le_bytes()[..], messages].concat();
    let event = Event::Direct(Direct { from, port: PORT, data: data.into() });
    cluster.with(to, |client, node, now| client.handle_event(node, now, &event));
}

#[test]
fn consensus_works_with_seats_that_drop_messages_without_the_version() {
    let mut cluster = Cluster::seated(1, 4, 3);
    (0..4).for_each(|member| cluster.world.drop_events(member, lacks_version));
    (0..4).for_each(|member| cluster.write(member, 5 * SECOND));
}

#[test]
fn a_seat_request_ends_with_the_byte_1() {
    let mut cluster = Cluster::seated(1, 2, 2);
    let id = cluster.world.id(1);
    // The sender's generation, the number of its first command, one command of three bytes: kind 2, generation, 1.
    let commands = [&id.as_bytes()[..], &[1, 1, 1, 3, 2, 1, 1]].concat();
    assert!(cluster.log(0).windows(commands.len()).any(|bytes| bytes == commands));
}

#[test]
fn a_command_without_the_version_is_dropped_and_its_sender_is_reported() {
    let mut cluster = Cluster::seated(1, 4, 3);
    let number = cluster.with(0, |client, _, _| client.committee().id()).unwrap();
    let member = cluster.world.id(3);
    // Kind 0 with the sender's first command, which writes the key `k`.
    let write = [&[0][..], member.as_bytes(), &[1, 1, 1, 8, 0, 6, 1, b'k', 0, 1, 1, b'v']].concat();
    let height = cluster.height(0);

    (0..3).for_each(|seat| deliver(&mut cluster, 3, seat, number, &write));
    assert!(matches!(cluster.troubles(0)[..], [Trouble::Outdated { member: it, .. }] if it == member));
    cluster.wait_for_health(60 * SECOND);
    assert_eq!(cluster.height(0), height);

    let write = [&write[..], &VERSION].concat();
    (0..3).for_each(|seat| deliver(&mut cluster, 3, seat, number, &write));
    cluster.wait(5 * SECOND, |cluster| cluster.height(0) > height);
}

#[test]
fn an_invitation_with_the_prefix_of_the_previous_release_gets_consent() {
    const INVITATION_KIND: u8 = 16;
    let mut cluster = Cluster::new(1, 2);

    cluster.world.drop_events(1, |event| payload(event).is_some_and(|data| data.get(8) == Some(&INVITATION_KIND)));
    cluster.set_members(0, &[0, 1]);
    cluster.run(SECOND);
    assert!(!cluster.has_vote(0));

    // The founder's identity and the number of its attempt follow the kind.
    let founder = cluster.world.id(0);
    let invitation = [&[4, 1, INVITATION_KIND][..], founder.as_bytes(), &[1, 1]].concat();
    deliver(&mut cluster, 0, 1, 0, &invitation);
    cluster.wait_for_votes(&[0, 1]);
}
