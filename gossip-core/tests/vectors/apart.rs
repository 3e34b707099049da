//! Describes the sections that are decoded separately from their packet. The first release skips them, and a malformed
//! one does not invalidate the packet.

use std::fmt::Display;

use gossip_core::internal::wire::average::Average;
use gossip_core::internal::wire::direct::Held;
use gossip_core::internal::wire::flow::{Question, Report};
use gossip_core::internal::wire::heads::{Digest, Head};
use gossip_core::internal::wire::kv::inquiry::{Inquiry, KeyHeads, Run, Stretch};
use gossip_core::internal::wire::pages::{Cursor, Page};
use gossip_core::internal::wire::progress::Progress;
use gossip_core::internal::wire::relay::{Carried, Path};
use gossip_core::internal::wire::{streamed, tag};
use gossip_core::{Identity, Lane, NodeId, Peer};

use super::{Names, bytes, hex, items};

pub(super) fn of<P: Peer + Display>(tag: u8, body: &[u8], names: Names<'_>) -> Vec<String> {
    let lines = match tag {
        tag::PROGRESS => Progress::read(body).ok().map(|progress| {
            let lagging = progress.reports.iter().map(|report| {
                let (at, writes, millis) = (report.at, report.writes, report.millis);
                format!("lagging {:08x} at={at} writes={writes} millis={millis}", report.member)
            });
            items(format!("progress seen={}", progress.seen), lagging)
        }),
        tag::AVERAGE_ASK | tag::AVERAGE_ANSWER => Average::read(body).ok().map(|average| {
            let word = if tag == tag::AVERAGE_ASK { "average_ask" } else { "average_answer" };
            let Average { period, name, version, .. } = average;
            let head = format!("{word} period={period} name={} version={version}", bytes(name.as_bytes()));
            items(head, [extremes(&average, names), sums(&average)])
        }),
        tag::DIRECT_HELD => {
            Held::read(body).ok().map(|held| vec![format!("direct_held to={:08x} sequence={}", held.to, held.sequence)])
        }
        tag::HEAD_DIGEST => Digest::read(body).ok().map(|_| vec![format!("head_digest {}", hex(body))]),
        tag::HEADS => Head::read_all(body).ok().map(|heads| items("heads".to_owned(), heads.iter().map(head))),
        tag::MESSAGE_CURSOR => Cursor::read(body).ok().map(|Cursor { token, start, .. }| {
            vec![format!("message_cursor token={token} start={}", start.map_or("none".into(), origin))]
        }),
        tag::MESSAGE_PAGE => Page::read(body).ok().map(page),
        tag::FLOW_QUESTION => Question::read(body).ok().map(|Question { token, confirmed, released, mark, .. }| {
            vec![format!("flow_question token={token} confirmed={confirmed} released={released} mark={mark}")]
        }),
        tag::FLOW_REPORT => Report::read(body).ok().map(|report| {
            let Report { token, received, unread, dropped, .. } = report;
            let wanted: Vec<u64> = report.sequences().collect();
            vec![format!(
                "flow_report token={token} received={received} unread={unread} dropped={dropped} wanted={wanted:?}"
            )]
        }),
        tag::KV_JOINING => {
            let is_waiting = body.first().is_some_and(|flags| flags & 1 != 0);
            Some(vec![if is_waiting { "kv_joining waiting" } else { "kv_joining" }.into()])
        }
        tag::KV_DOUBTING => Some(vec!["kv_doubting".into()]),
        tag::KV_ABSENT => Some(vec!["kv_absent".into()]),
        tag::KV_INQUIRY => Inquiry::read(body).ok().map(inquiry),
        tag::BODY_STATUS..=tag::BODY_SPAN => streamed::Section::read(tag, body).ok().map(of_bodies),
        tag::CLUSTER => <&[u8; 9]>::try_from(body).ok().map(|body| {
            let [flags, id @ ..] = body;
            vec![format!("cluster flags={flags} id={}", hex(id))]
        }),
        tag::SEEN_AT => {
            let addr = body.split_first().filter(|(len, addr)| usize::from(**len) == addr.len());
            addr.and_then(|(_, addr)| P::decode(addr).ok()).map(|addr| vec![format!("seen_at {addr}")])
        }
        tag::PADDING => Some(vec![format!("padding {}", body.len())]),
        tag::KEY => <[u8; 1]>::try_from(body).ok().map(|[mark]| vec![format!("key {mark:02x}")]),
        tag::SEEN => <[u8; 8]>::try_from(body).ok().map(|number| vec![format!("seen {}", u64::from_be_bytes(number))]),
        tag::SIGNATURES => signatures(body).map(|lines| items("signatures".into(), lines)),
        tag::PAIR => body.is_empty().then(|| vec!["pair".into()]),
        tag::RELAY | tag::RELAYED => Carried::read(body).map(|carried| {
            let word = if tag == tag::RELAY { "relay" } else { "relayed" };
            let lane = if carried.lane == Lane::Stream { "frame" } else { "datagram" };
            let piece =
                carried.piece.map(|at| format!(" number={} total={} offset={}", at.number, at.total, at.offset));
            let (other, piece) = (carried.other, piece.unwrap_or_default());
            vec![format!("{word} other={other:08x} {lane}{piece} bytes={}", hex(carried.bytes))]
        }),
        tag::PATH => Path::<P>::read(body).map(|Path { flags, token, echo, addr }| {
            vec![format!("path flags={flags} token={token:08x} echo={echo:08x} addr={addr}")]
        }),
        tag::VIA => <[u8; 4]>::try_from(body).ok().map(|name| vec![format!("via {:08x}", u32::from_be_bytes(name))]),
        _ => Some(vec![format!("unknown tag={tag} body={}", hex(body))]),
    };
    lines.unwrap_or_else(|| vec![format!("unreadable tag={tag}")])
}

fn of_bodies(section: streamed::Section<'_>) -> Vec<String> {
    match section {
        streamed::Section::Status(status, ids) => items(
            format!("body_status {status:?}").to_lowercase(),
            ids.iter().map(|id| format!("message {:08x}", id.0)),
        ),
        streamed::Section::Orders(orders) => {
            let line = |it: streamed::Order| format!("order {:08x} first={} count={}", it.body.0, it.first, it.count);
            items("body_order".into(), orders.iter().map(line))
        }
        streamed::Section::Span(it) => {
            vec![format!("body_span {:08x} first={} bytes={}", it.body.0, it.first, bytes(it.bytes))]
        }
        other => panic!("{other:?}"),
    }
}

fn inquiry(section: Inquiry<'_>) -> Vec<String> {
    let writer = |it: Identity| format!("{} life={}", hex(it.id.as_bytes()), it.generation);
    let run = |it: Run| format!("run {} first={} last={}", writer(it.writer), it.first, it.last);
    let stretch = |it: Stretch| format!("{:?} further={}", it.fate, it.further).to_lowercase();
    let key = |it: KeyHeads<'_>| {
        let scope = it.owner.map_or("shared".into(), |owner| format!("owner={}", hex(owner.as_bytes())));
        format!("{scope} key={} heads={}", bytes(it.key), hex(it.heads))
    };

    match section {
        Inquiry::AskFates { number, fingerprint, runs } => items(
            format!("kv_inquiry ask_fates number={number:08x} fingerprint={fingerprint:016x}"),
            runs.iter().map(run),
        ),
        Inquiry::Fates { number, is_same, stretches } => items(
            format!("kv_inquiry fates number={number:08x} same={}", u8::from(is_same)),
            stretches.iter().map(stretch),
        ),
        Inquiry::AskPage { after } => {
            vec![format!("kv_inquiry ask_page after={}", after.map_or("none".into(), writer))]
        }
        Inquiry::AskHeads { number, keys } => {
            items(format!("kv_inquiry ask_heads number={number:08x}"), keys.iter().map(key))
        }
        Inquiry::Heads { number, keys } => items(format!("kv_inquiry heads number={number:08x}"), keys.iter().map(key)),
        other => panic!("{other:?}"),
    }
}

/// Numbers are shown by their bits.
fn number(number: f64) -> String {
    format!("{:016x}", number.to_bits())
}

fn extremes(average: &Average<'_>, names: Names<'_>) -> String {
    let extremes = &average.extremes;
    let top = extremes.top.iter().map(|(of, member): &(f64, NodeId)| format!("{}:{}", number(*of), names(*member)));
    let hashes = extremes.hashes.iter().map(|hash| format!("{hash:08x}"));
    let [top, hashes] = [top.collect::<Vec<_>>(), hashes.collect()].map(|list| list.join(","));
    let lowest = if extremes.top.is_empty() { "none".into() } else { number(extremes.lowest) };
    let new = if extremes.is_new { " new" } else { "" };
    format!("extremes{new} since={} lowest={lowest} top={top} hashes={hashes}", extremes.since)
}

fn sums(average: &Average<'_>) -> String {
    let sums = &average.sums;
    let [count, sum, squares] = sums.totals.map(number);
    let buckets = sums.buckets.iter().map(|(bucket, count)| format!("{bucket}:{:08x}", (*count as f32).to_bits()));
    let buckets = buckets.collect::<Vec<_>>().join(",");
    format!("sums count={count} sum={sum} squares={squares} merges={} buckets={buckets}", sums.merges)
}

/// One line for each record or profile, the first one first.
fn signatures(mut body: &[u8]) -> Option<Vec<String>> {
    let mut lines = Vec::new();
    while let Some((count, rest)) = body.split_last() {
        body = rest;
        let mut line = String::from("of");
        let kinds = [("subject", count % 4 > 0), ("verdict", count % 4 > 1), ("pass", count & 4 > 0)];
        for (kind, _) in kinds.iter().filter(|(_, is_there)| *is_there) {
            let (rest, signature) = body.split_last_chunk::<96>()?;
            body = rest;
            line += &format!(" {kind}={}", hex(signature));
        }
        lines.push(line);
    }
    Some(lines)
}

fn head(Head { origin, first, last, quiet_through, first_age, last_age, .. }: Head) -> String {
    let numbers = format!("first={first} last={last} quiet={quiet_through} ages={first_age},{last_age}");
    format!("head {} generation={} {numbers}", hex(origin.id.as_bytes()), origin.generation)
}

fn origin(origin: Identity) -> String {
    format!("{} generation={}", hex(origin.id.as_bytes()), origin.generation)
}

fn page(page: Page<'_>) -> Vec<String> {
    let entries = page.entries().map(|it| format!("held {} first={} last={}", origin(it.origin), it.first, it.last));
    items(format!("message_page token={} remaining={}", page.token, page.remaining), entries)
}
