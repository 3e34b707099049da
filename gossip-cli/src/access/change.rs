//! `gossip expel`, `revoke` and `rotate`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gossip_api::current::{ChangeAccess, InvitedMember, ListMembers};
use gossip_core::NodeId;
use gossip_mesh::Invite;
use gossip_mesh::access::{Admin, Change, Grant, InviteId};

use super::{Present, names, random, refused, seat, unix_ms};
use crate::args::{AdminArgs, ExpelArgs, RevokeArgs};
use crate::client::Client;
use crate::exit::{Code, Failure};
use crate::mesh_error::failure;
use crate::{digits, output, socket};

/// Maximum number of lists that one command signs beside concurrent commands.
const MAX_ROUNDS: usize = 6;
/// The agent waits so long for the others.
const SPREAD_TIME: Duration = Duration::from_secs(15);
/// The card of a member that has just joined is awaited in so many pauses.
const CARD_WAITS: usize = 20;
const CARD_PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn rotate(args: AdminArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let client = Client::new(socket::find(socket)?);
    run(&client, with_cards(&client).await?, &args, Change::Rotate, json).await
}

pub(crate) async fn expel(args: ExpelArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let client = Client::new(socket::find(socket)?);
    let mut present = with_cards(&client).await?;
    let member = find_member(&client, &present, &args.member).await?;
    present.access.without_card.retain(|name| *name != args.member);
    run(&client, present, &args.admin, Change::Expel { member, all: args.all }, json).await
}

pub(crate) async fn revoke(args: RevokeArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let client = Client::new(socket::find(socket)?);
    let present = with_cards(&client).await?;
    let change = match &args.invite {
        Some(named) => Change::Revoke { invite: find_invite(&present, &args.admin, named)?, all: args.all },
        None => Change::RevokeAll,
    };
    run(&client, present, &args.admin, change, json).await
}

async fn with_cards(client: &Client) -> Result<Present, Failure> {
    for _ in 0..CARD_WAITS {
        let present = Present::of(client).await?;
        if present.access.without_card.is_empty() {
            return Ok(present);
        }
        tokio::time::sleep(CARD_PAUSE).await;
    }
    Present::of(client).await
}

/// Finds an invite by its id, its text or its file. A mistake must not pass for a closed invite.
fn find_invite(present: &Present, args: &AdminArgs, named: &str) -> Result<InviteId, Failure> {
    if let Ok(id) = named.parse() {
        if !present.view.invites().contains_key(&id) && !args.force {
            return Err(Failure::input(format!("no member is known to have come by the invite {id}"))
                .hint("compare the id with `gossip invites`; for an unused invite, give its file or add --force"));
        }
        return Ok(id);
    }

    let hint = "give the invite's file, or its whole id from `gossip invites`; send the output to another file";
    let invite = Invite::parse(named).or_else(|_| Invite::read(Path::new(named)));
    let Some(ticket) = invite.map_err(|error| failure(error).hint(hint))?.ticket else {
        return Err(
            Failure::input("this invite has no admin").hint("`gossip rotate --admin FILE` ends all such invites")
        );
    };
    if !present.admin(&args.admin)?.has_signed(&ticket) {
        return Err(Failure::input("another admin has made this invite").hint("check both files, and the agent"));
    }
    Ok(ticket.id())
}

fn admitted(present: &Present) -> impl Iterator<Item = &InvitedMember> {
    present.access.invites.iter().flat_map(|invite| &invite.members)
}

/// Finds an admitted member, even a forgotten one, or else one that is not known to have left.
async fn find_member(client: &Client, present: &Present, named: &str) -> Result<NodeId, Failure> {
    let hash = NodeId::from_name(named).to_string();
    let is_meant = |name: &str, id: &str| name == named || id == named || id == hash;
    let mut ids: BTreeSet<String> =
        admitted(present).filter(|it| is_meant(&it.name, &it.id)).map(|it| it.id.clone()).collect();
    if ids.is_empty() {
        let listed = client.call(&ListMembers::default()).await?;
        let others = listed.members.iter().filter(|it| it.status != gossip_api::current::Status::Left);
        ids.extend(others.filter(|it| is_meant(&it.name, &it.id)).map(|it| it.id.clone()));
    }
    match &Vec::from_iter(ids)[..] {
        [id] => id.parse().map_err(Failure::failed),
        [] => {
            Err(Failure::failed(format!("no member {named:?} has access")).hint("`gossip invites` lists those that do"))
        }
        ids => Err(Failure::input(format!("several members are called {named:?}"))
            .hint(format!("expel each by its id: {}", ids.join(", ")))),
    }
}

async fn run(client: &Client, before: Present, args: &AdminArgs, change: Change, json: bool) -> Result<(), Failure> {
    let admin = before.admin(&args.admin)?;
    let grant = admin.change(&before.view, change, &*random()?, unix_ms()).map_err(refused)?;
    if !before.access.without_card.is_empty() && !args.force {
        let names = before.access.without_card.join(", ");
        return Err(Failure::failed(format!("these live members have no invite of this admin: {names}"))
            .hint("give them one first; --force shuts them out"));
    }
    crate::invite::close_output_to_others()?;
    let expelled: BTreeSet<String> = grant.expelled().map(|id| id.to_string()).collect();
    let closed: BTreeSet<String> = grant.closed().map(|id| id.to_string()).collect();
    let closes_all = grant.closes_all();
    if closes_all && change != Change::RevokeAll {
        output::warn("the member's invite is not known, so all invites are closed");
    }
    announce(&before, &closed, &expelled);
    seat::warn_if_needed(client, &expelled).await;

    let (after, behind) = spread(client, &admin, change, grant).await?;
    let absent: BTreeSet<&str> = admitted(&after).filter(|it| !it.live).map(|it| &*it.name).collect();
    let invite =
        (change != Change::Rotate).then(|| crate::invite::exposed(after.new_invite(&admin, None)?)).transpose()?;
    let invite = invite.map(|invite| invite.invite);

    if json {
        output::json(&serde_json::json!({
            "number": after.access.number,
            "expelled": expelled,
            "closed": closed,
            "closes_all": closes_all,
            "absent": absent,
            "behind": behind,
            "invite": invite,
        }))?;
    } else {
        if !absent.is_empty() {
            let names = Vec::from_iter(absent).join(", ");
            output::note(&format!(
                "these members get the key when they return with their data or an open invite: {names}"
            ));
        }
        invite.iter().try_for_each(|invite| output::line(invite))?;
    }
    if !behind.is_empty() {
        return Err(Failure::unacknowledged(format!(
            "the key has changed, but these members do not use it yet: {}",
            behind.join(", ")
        ))
        .hint("they ask for it by themselves; `gossip status` there says what is wrong"));
    }
    output::note("the key has changed, and all live members use it");
    Ok(())
}

/// Names the members of each invite that a change closes.
fn announce(before: &Present, closed: &BTreeSet<String>, expelled: &BTreeSet<String>) {
    for invite in before.access.invites.iter().filter(|invite| closed.contains(&invite.id)) {
        output::note(&format!("closing the invite {}", invite.id));
        for (is_expelled, fate) in [(true, "expelled"), (false, "these came by it, and stay")] {
            let names = names(invite, |id| expelled.contains(id) == is_expelled);
            if !names.is_empty() {
                output::note(&format!("{fate}: {names}"));
            }
        }
    }
    if !before.view.has_disk() {
        output::warn("no member has a data directory: if all stop, this change is lost");
    }
}

/// Makes the change, and merges concurrent ones. Returns the new state, and the live members that lack the key.
async fn spread(
    client: &Client,
    admin: &Admin,
    mut change: Change,
    mut grant: Grant,
) -> Result<(Present, Vec<String>), Failure> {
    for _ in 0..MAX_ROUNDS {
        let request = filled!(ChangeAccess { grant_hex: digits::write(&grant.expose()) });
        match client.waiting_longer(SPREAD_TIME).call(&request).await {
            Ok(changed) => {
                let present = Present::of(client).await?;
                if !present.access.has_rival {
                    let mut behind = changed.behind.clone();
                    behind.retain(|name| !present.access.without_card.contains(name));
                    return Ok((present, behind));
                }
                change = Change::Rotate;
            }
            Err(failure) if failure.code == Code::Changed => {}
            Err(failure) => return Err(failure),
        }
        // A random pause keeps two commands from merging at the same moment.
        tokio::time::sleep(Duration::from_millis(u64::from(random()?[0]) * 4)).await;
        grant = admin.change(&Present::of(client).await?.view, change, &*random()?, unix_ms()).map_err(refused)?;
    }
    Err(Failure::changed("other commands keep changing the access")
        .hint("see `gossip invites`, and try again when they have ended"))
}
