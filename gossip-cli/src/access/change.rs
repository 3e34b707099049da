//! `gossip expel`, `revoke` and `rotate`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gossip_api::current::ListMembers;
use gossip_core::NodeId;
use gossip_mesh::Invite;
use gossip_mesh::access::{Admin, Change, InviteId};

use super::apply::apply;
use super::{Present, report};
use crate::args::{AdminArgs, ExpelArgs, RevokeArgs};
use crate::client::Client;
use crate::exit::Failure;
use crate::mesh_error::failure;
use crate::socket;

/// The card of a member that has just joined is awaited in so many pauses.
const CARD_WAITS: usize = 20;
const CARD_PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn rotate(args: AdminArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let client = Client::new(socket::find(socket)?);
    let present = with_cards(&client).await?;
    let admin = present.admin(&args.admin)?;
    run(&client, &present, &admin, Change::Rotate, args.force, json).await
}

pub(crate) async fn expel(args: ExpelArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let client = Client::new(socket::find(socket)?);
    let mut present = with_cards(&client).await?;
    let member = find_member(&client, &present, &args.member).await?;
    present.access.without_card.retain(|name| *name != args.member);
    let admin = present.admin(&args.admin.admin)?;
    run(&client, &present, &admin, Change::Expel { member, all: args.all }, args.admin.force, json).await
}

pub(crate) async fn revoke(args: RevokeArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let client = Client::new(socket::find(socket)?);
    let present = with_cards(&client).await?;
    let admin = present.admin(&args.admin.admin)?;
    let force = args.admin.force;
    let change = match &args.invite {
        Some(named) => Change::Revoke { invite: find_invite(&present, &admin, named, force)?, all: args.all },
        None => Change::RevokeAll,
    };
    run(&client, &present, &admin, change, force, json).await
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

/// Finds an invite by its id, text or file. A mistyped id must not appear to have been revoked successfully.
fn find_invite(present: &Present, admin: &Admin, named: &str, force: bool) -> Result<InviteId, Failure> {
    if let Ok(id) = named.parse() {
        if !present.view.invites().contains_key(&id) && !force {
            return Err(Failure::input(format!("no member is known to have joined with the invite {id}")).hint(
                "check the id against `gossip invites`; to revoke an unused invite, pass its file or add --force",
            ));
        }
        return Ok(id);
    }

    let hint =
        "pass the invite file, or the full id shown by `gossip invites`; redirect the output to a different file";
    let invite = Invite::parse(named).or_else(|_| Invite::read(Path::new(named)));
    let Some(ticket) = invite.map_err(|error| failure(error).hint(hint))?.ticket else {
        return Err(Failure::input("this invite has no admin")
            .hint("run `gossip rotate --admin FILE` to invalidate all such invites"));
    };
    if !admin.has_signed(&ticket) {
        return Err(Failure::input("this invite was issued by another admin")
            .hint("check that the invite file, the admin key file and the agent all belong to the same cluster"));
    }
    Ok(ticket.id())
}

/// Finds an admitted member, even a forgotten one, or else one that is not known to have left.
async fn find_member(client: &Client, present: &Present, named: &str) -> Result<NodeId, Failure> {
    let hash = NodeId::from_name(named).to_string();
    let is_meant = |name: &str, id: &str| name == named || id == named || id == hash;
    let mut ids: BTreeSet<String> =
        present.admitted().filter(|it| is_meant(&it.name, &it.id)).map(|it| it.id.clone()).collect();
    if ids.is_empty() {
        let listed = client.call(&ListMembers::default()).await?;
        let others = listed.members.iter().filter(|it| it.status != gossip_api::current::Status::Left);
        ids.extend(others.filter(|it| is_meant(&it.name, &it.id)).map(|it| it.id.clone()));
    }
    match &Vec::from_iter(ids)[..] {
        [id] => id.parse().map_err(Failure::failed),
        [] => Err(Failure::failed(format!("no member named {named:?} has access"))
            .hint("run `gossip invites` to list the members that have access")),
        ids => Err(Failure::input(format!("several members are named {named:?}"))
            .hint(format!("expel each of them by id: {}", ids.join(", ")))),
    }
}

async fn run(
    client: &Client,
    before: &Present,
    admin: &Admin,
    change: Change,
    force: bool,
    json: bool,
) -> Result<(), Failure> {
    let grant = before.sign(admin, change)?;
    if !before.access.without_card.is_empty() && !force {
        let names = before.access.without_card.join(", ");
        return Err(Failure::failed(format!("these live members have no invite of this admin: {names}"))
            .hint("give them an invite first, or use --force to lock them out"));
    }
    crate::invite::close_output_to_others()?;

    let outcome = apply(client, admin, before, change, grant).await?;
    report::effects(before, change, &outcome);

    let invite = match change {
        Change::Rotate => None,
        _ => Some(crate::invite::exposed(outcome.after.new_invite(admin, None)?)?.invite),
    };
    report::result(client, &outcome, invite.as_deref(), json).await
}
