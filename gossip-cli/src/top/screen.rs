//! Renders `gossip top`. It uses the terminal's palette, and remains readable without colour.

use std::time::Instant;

use gossip_api::current::Status;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Cell, Paragraph, Row as TableRow, Sparkline, Table};

use super::cluster::{Cluster, Row};
use super::events::Events;
use super::rates::Rates;
use super::text::{INDENT, width, wrap};
use super::work;
use crate::output::{printable, short};

/// Everything that the screen shows.
#[derive(Default)]
pub(super) struct View {
    pub(super) cluster: Cluster,
    pub(super) rates: Rates,
    pub(super) events: Events,
    /// The reason why the last look failed.
    pub(super) error: Option<String>,
    /// Whether the work is shown in place of the members.
    pub(super) shows_work: bool,
    /// Index of the first member or line shown.
    pub(super) scroll: usize,
    /// Whether new events are ignored.
    pub(super) is_held: bool,
}

/// Maximum number of lines with the names of seats.
const SEAT_LINES: usize = 2;
/// Number of lines that the events keep beside many problems, with their heading.
const MIN_EVENT_LINES: u16 = 3;

const BOLD: Style = Style::new().add_modifier(Modifier::BOLD);
const DIM: Style = Style::new().add_modifier(Modifier::DIM);
const HEADING: Style = DIM.add_modifier(Modifier::REVERSED);
const BAD: Style = Style::new().fg(Color::Red).add_modifier(Modifier::BOLD);
const UNSURE: Style = Style::new().fg(Color::Yellow);
const GOOD: Style = Style::new().fg(Color::Green);

pub(super) fn draw(frame: &mut Frame<'_>, view: &mut View) {
    let area = frame.area();
    let mut health = title(view, area.width.into());
    // Problems may take half of the screen. The events give way to the members, down to their minimum.
    health.extend(problems(view, area.width.into(), (area.height / 2).into()));
    health.extend(committee(view, area.width.into()));
    let health_height = health.len() as u16;
    let spare = area.height.saturating_sub(health_height + 3 + area.height / 3).max(MIN_EVENT_LINES);
    let [top, traffic, members, events, help] = Layout::vertical([
        Constraint::Length(health_height),
        Constraint::Length(2),
        Constraint::Min(0),
        Constraint::Length(spare.min(area.height / 4)),
        Constraint::Length(1),
    ])
    .areas(area);

    frame.render_widget(Paragraph::new(health), top);
    draw_rates(frame, &view.rates, traffic);
    (if view.shows_work { draw_work } else { draw_members })(frame, view, members);
    draw_events(frame, &view.events, events);
    let held = if view.is_held { "p resume events" } else { "p pause events" };
    let other = if view.shows_work { "members" } else { "tasks, workers, locks, votes" };
    frame.render_widget(Line::styled(format!("q quit   arrows scroll   {held}   tab {other}"), DIM), help);
}

/// The agent and its verdict, in one line if they fit.
fn title(view: &View, columns: usize) -> Vec<Line<'static>> {
    let colour = if view.error.is_some() || !view.cluster.status.problems.is_empty() { BAD } else { GOOD };
    let state = match &view.error {
        Some(error) => error.clone(),
        None if view.cluster.rows.is_empty() => "querying the agent".into(),
        None => view.cluster.verdict(),
    };
    let name = view.cluster.rows.iter().find(|row| view.cluster.info.id == row.id);
    let name = name.map_or_else(String::new, |row| printable(&format!("{} {}  ", row.name, row.addr)));
    if width(&name) + width(&state) <= columns {
        return vec![Line::from(vec![Span::styled(name, BOLD), Span::styled(state, colour)])];
    }
    let state = wrap(&state, columns).into_iter().map(|line| Line::styled(line, colour));
    [Line::styled(name, BOLD)].into_iter().chain(state).collect()
}

/// The problems that fit into `height` lines, each with all of its advice.
fn problems(view: &View, columns: usize, height: usize) -> Vec<Line<'static>> {
    let mut shown: Vec<Vec<String>> = view.cluster.problems().iter().map(|problem| wrap(problem, columns)).collect();
    let all = shown.len();
    while !shown.is_empty() && shown.iter().map(Vec::len).sum::<usize>() + usize::from(shown.len() < all) > height {
        shown.pop();
    }
    let hidden = all - shown.len();
    let hint = (hidden > 0).then(|| format!("`gossip status` shows {hidden} more"));
    shown.into_iter().flatten().chain(hint).map(Line::from).collect()
}

/// The seats of the committee, if there is one.
fn committee(view: &View, columns: usize) -> Vec<Line<'static>> {
    let mut lines = view.cluster.work.committee_in_words().map(|text| wrap(&text, columns)).unwrap_or_default();
    if lines.len() > SEAT_LINES {
        lines.truncate(SEAT_LINES);
        lines.push(format!("{INDENT}`gossip committee` shows all seats"));
    }
    lines.into_iter().map(Line::from).collect()
}

/// Draws each rate with its last minutes as a curve below.
fn draw_rates(frame: &mut Frame<'_>, rates: &Rates, area: Rect) {
    let titles = ["out", "in", "out", "in", "writes"];
    let units = ["B/s", "B/s", " pkt/s", " pkt/s", "/s"];
    let columns = Layout::horizontal([Constraint::Fill(1); 5]).spacing(1).areas::<5>(area);
    for (at, (column, now)) in columns.into_iter().zip(rates.now()).enumerate() {
        let [text, curve] = Layout::vertical([Constraint::Length(1); 2]).areas(column);
        frame.render_widget(Line::from(format!("{} {}{}", titles[at], short(now), units[at])), text);
        // The newest rates are the ones that fit.
        let shown = rates.past.len().saturating_sub(curve.width.into());
        let samples = rates.past.iter().skip(shown).map(|rates| (rates[at] * 10.0) as u64);
        frame.render_widget(Sparkline::default().data(samples).style(DIM), curve);
    }
}

fn draw_events(frame: &mut Frame<'_>, events: &Events, area: Rect) {
    let [heading, list] = Layout::vertical([Constraint::Length(1), Constraint::Min(0)]).areas(area);
    let earlier = Line::styled("`gossip report` shows earlier problems", DIM);
    let lines = events.lines(Instant::now()).map(Line::from).chain([earlier]);
    let lines: Vec<Line<'_>> = lines.take(list.height.into()).collect();
    frame.render_widget(Paragraph::new(Events::HEADING).style(HEADING), heading);
    frame.render_widget(Paragraph::new(lines), list);
}

fn draw_work(frame: &mut Frame<'_>, view: &mut View, area: Rect) {
    let tables = view.cluster.work.tables(&view.cluster.info);
    let mut lines = Vec::new();
    let mut ends = Vec::new();
    for table in &tables {
        if !lines.is_empty() {
            lines.push(Line::default());
        }
        lines.extend(table_lines(table, area.width.into()));
        ends.push((table.name, lines.len()));
    }
    if lines.is_empty() {
        lines.push(Line::from("no tasks, workers, locks or open votes"));
    }

    let [area, hint] = split_off_hint(area, lines.len());
    view.scroll = view.scroll.min(lines.len().saturating_sub(area.height.into()));
    let edge = view.scroll + usize::from(area.height);
    let below: Vec<&str> = ends.iter().filter(|(_, end)| *end > edge).map(|(name, _)| *name).collect();
    frame.render_widget(Paragraph::new(lines.split_off(view.scroll)), area);
    if !below.is_empty() {
        frame.render_widget(Paragraph::new(format!("more below: {}", below.join(", "))).style(BOLD), hint);
    }
}

/// Keeps the last line of an area for a hint at the rest, if `lines` do not fit.
fn split_off_hint(area: Rect, lines: usize) -> [Rect; 2] {
    let overflows = lines > usize::from(area.height);
    Layout::vertical([Constraint::Min(1), Constraint::Length(overflows.into())]).areas(area)
}

/// The lines of a table. A last cell that does not fit goes below its row.
fn table_lines(table: &work::Table, columns: usize) -> Vec<Line<'static>> {
    let mut lines: Vec<Line<'_>> = table.caption.iter().flat_map(|text| wrap(text, columns)).map(Line::from).collect();
    let header = table.header.iter().map(ToString::to_string).collect();
    let body = table.rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect());
    let rows: Vec<Vec<String>> = (!table.rows.is_empty()).then_some(header).into_iter().chain(body).collect();
    let widest = |column: usize| rows.iter().map(|row| width(&row[column])).max().unwrap_or(0);
    let widths: Vec<usize> = (0..table.header.len()).map(widest).collect();

    for (at, row) in rows.iter().enumerate() {
        let Some((last, cells)) = row.split_last() else { continue };
        let padded = |(cell, wide): (&String, &usize)| cell.clone() + &" ".repeat(wide - width(cell) + 2);
        let start: String = cells.iter().zip(&widths).map(padded).collect();
        if at == 0 {
            lines.push(Line::styled(start + last, HEADING));
        } else if last.is_empty() || width(&start) + width(last) <= columns {
            lines.push(Line::from(start + last));
        } else {
            lines.push(Line::from(start));
            lines.extend(wrap(&format!("{INDENT}{last}"), columns).into_iter().map(Line::from));
        }
    }
    lines
}

fn draw_members(frame: &mut Frame<'_>, view: &mut View, area: Rect) {
    let rows = &view.cluster.rows;
    // The heading takes one line.
    let [area, hint] = split_off_hint(area, rows.len() + 1);
    let fitting = usize::from(area.height.saturating_sub(1));
    view.scroll = view.scroll.min(rows.len().saturating_sub(fitting));
    let cells = |row: &Row| {
        let [name, status, rtt, lacks, zone, addr] = row.cells().map(|cell| printable(&cell));
        let lacks = Cell::new(lacks).style(if row.lacks.is_some() { UNSURE } else { Style::new() });
        let status = Cell::new(status).style(match row.status {
            Status::Alive => GOOD,
            Status::Suspect => UNSURE,
            Status::Down => BAD,
            _ => DIM,
        });
        let rtt = Cell::new(Line::from(rtt).right_aligned());
        TableRow::new([Cell::new(name), status, rtt, lacks, Cell::new(zone), Cell::new(addr)])
    };
    let mut widths = Row::HEADER.map(width);
    for row in rows.iter().skip(view.scroll).take(fitting) {
        for (widest, cell) in widths.iter_mut().zip(row.cells()) {
            *widest = width(&printable(&cell)).max(*widest);
        }
    }
    // A narrow screen takes its room from the address, and from a name or a zone that would fill a third of it.
    let mut widths = widths.map(|widest| Constraint::Length(widest.min(usize::from(area.width / 3)) as u16));
    widths[Row::HEADER.len() - 1] = Constraint::Fill(1);
    let table = Table::new(rows.iter().skip(view.scroll).take(fitting).map(cells), widths)
        .column_spacing(2)
        .header(TableRow::new(Row::HEADER).style(HEADING));
    frame.render_widget(table, area);

    let below = rows.len().saturating_sub(view.scroll + fitting);
    if below > 0 {
        frame.render_widget(Paragraph::new(format!("more below: {}", work::count(below, "member"))).style(BOLD), hint);
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::{Committee, CommitteeMember, EventKind, Lock, Member, Task};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use serde_json::json;

    use super::*;
    use crate::client::Reply;
    use crate::top::events::Entry;

    fn member(name: &str, status: Status) -> Member {
        filled!(Member { id: name.into(), name: name.into(), status, addr: "a:1".into() })
    }

    fn screen(view: &mut View, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw(frame, view)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn a_name_cannot_control_the_terminal() {
        let mut view = View::default();
        view.cluster.rows = vec![Row::new(member("\u{1b}[2J", Status::Alive), None, None)];
        view.cluster.info.id = "\u{1b}[2J".into();
        assert_eq!(screen(&mut view, 80, 24).matches("\\u{1b}[2J").count(), 2);
    }

    /// The words of a screen of 80 by 24, without its line ends.
    fn words(view: &mut View) -> String {
        let text = screen(view, 80, 24);
        text.lines().flat_map(|line| line.trim_matches('"').split_whitespace()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn eighty_columns_show_all_of_the_advice_or_say_where_it_is() {
        let next = "`gossip members --why --status down` shows why; for a member that will not come back, run `gossip \
                    force-leave NAME`";
        let problem = json!({ "problem": "2 members are down: db-1, db-2", "next": next });
        let mut view = View::default();
        view.cluster.info.id = "a-member-with-a-long-name".into();
        view.cluster.rows = vec![Row::new(member(&view.cluster.info.id, Status::Alive), None, None)];
        view.cluster.status = Reply::read(json!({ "keys": 7, "problems": vec![&problem; 3] })).unwrap();
        let text = words(&mut view);
        assert!(text.matches(next).count() == 3 && text.contains("7 keys"), "{text}");

        view.cluster.status = Reply::read(json!({ "problems": vec![&problem; 9] })).unwrap();
        let text = words(&mut view);
        assert!(text.contains(&format!("`gossip status` shows {} more", 9 - text.matches(next).count())), "{text}");
    }

    #[test]
    fn many_problems_leave_room_for_events() {
        let problem = json!({ "problem": "a member is down", "next": "look" });
        let mut view = View::default();
        view.cluster.status = Reply::read(json!({ "problems": vec![&problem; 20] })).unwrap();
        view.events.add(Entry { kind: EventKind::Member, arrived: Instant::now(), text: "member down d".into() });
        let text = words(&mut view);
        assert!(text.contains("member down d"), "{text}");
    }

    #[test]
    fn a_seat_that_moves_is_named() {
        let look = |names: [&str; 2]| {
            let members = names.map(|name| filled!(CommitteeMember { name: name.into(), seat: true })).into();
            let mut work = work::Work::default();
            work.committee = Some(filled!(Committee { members }));
            work
        };
        assert_eq!(look(["b", "a"]).seat_change(&look(["b", "c"])).unwrap(), "seats changed to a, b (previously b, c)");
        assert_eq!(look(["b", "a"]).seat_change(&look(["a", "b"])), None);
        assert_eq!(look(["b", "a"]).seat_change(&work::Work::default()), None);
    }

    #[test]
    fn eighty_columns_show_why_a_task_waits_and_that_locks_may_be_old() {
        let why = "3 workers can \"translate\": 1 are hot, 1 are avoided, and any others are busy";
        let task = filled!(Task { task: "6e87284d.1763700000000.t42".into(), why: Some(why.into()) });
        let mut view = View { shows_work: true, ..View::default() };
        view.cluster.work.tasks = vec![task];
        view.cluster.work.is_stale = true;
        let text = words(&mut view);
        assert!(text.contains(why) && text.contains("locks and votes may be out of date"), "{text}");
    }

    #[test]
    fn the_tables_below_the_edge_are_named() {
        let mut view = View { shows_work: true, ..View::default() };
        view.cluster.work.locks = vec![Lock::default(); 20];
        view.cluster.work.tasks = vec![filled!(Task { task: "6e87284d.1763700000000.t42".into() })];
        let text = words(&mut view);
        assert!(text.contains("more below: locks, tasks"), "{text}");

        view.scroll = usize::MAX;
        let text = words(&mut view);
        assert!(text.contains("6e87284d.1763700000000.t42") && !text.contains("more below"), "{text}");
    }

    #[test]
    fn the_seats_are_named_and_those_that_failed_come_first() {
        let member = |name: &str, seat, live| filled!(CommitteeMember { name: name.into(), seat, live });
        let members = vec![member("a\n", true, true), member("joining", false, true), member("z", true, false)];
        let mut view = View::default();
        view.cluster.work.committee = Some(filled!(Committee { members }));
        let text = words(&mut view);
        assert!(text.contains(r"2 seats: z (not live), a\n; this agent cannot reach a majority"), "{text}");

        view.cluster.work.committee = Some(filled!(Committee { members: vec![member("frankfurt-1", true, true); 20] }));
        assert!(words(&mut view).contains("`gossip committee` shows all seats"));
    }

    #[test]
    fn the_screen_shows_members_with_problems_first_and_fits_any_size() {
        let mut rows: Vec<Row> =
            (0..30).map(|at| Row::new(member(&format!("m{at}"), Status::Alive), Some(1.5), None)).collect();
        rows.insert(0, Row::new(member("gone", Status::Down), None, Some((2, 9.0))));
        let problems = json!([{ "problem": "1 member is down: gone", "next": "see" }]);
        let mut view = View::default();
        (view.cluster.info.id, view.cluster.rows) = ("m0".into(), rows);
        view.cluster.status = Reply::read(json!({ "keys": 7, "problems": problems })).unwrap();
        view.events.add(Entry { kind: EventKind::Key, arrived: Instant::now(), text: "key k = v".into() });
        let text = screen(&mut view, 80, 24);
        for words in
            ["m0 a:1  30 of 31 members alive", "down: gone: see", "2, for 9 s", "1.50 ms", "key k = v", "q quit"]
        {
            assert!(text.contains(words), "{words} is not in\n{text}");
        }
        assert!(text.contains("AGE  EVENT"), "{text}");
        assert!(!text.contains("m29") && text.contains("more below: 20 members"), "{text}");
        view.scroll = usize::MAX;
        assert!(screen(&mut view, 80, 24).contains("m29"));
        for (width, height) in [(1, 1), (20, 5), (300, 100)] {
            screen(&mut view, width, height);
        }
    }
}
