//! Draws the screen. Colours are those of the terminal, and none of them is needed to read it.

use std::collections::VecDeque;

use gossip_api::Status;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Cell, Paragraph, Row as TableRow, Sparkline, Table};

use super::cluster::{Cluster, Row};
use super::rates::Rates;
use crate::output::{printable, short};

/// Events, the newest first.
pub(super) type Events = VecDeque<String>;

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

const BOLD: Style = Style::new().add_modifier(Modifier::BOLD);
const DIM: Style = Style::new().add_modifier(Modifier::DIM);
const HEADING: Style = DIM.add_modifier(Modifier::REVERSED);
const BAD: Style = Style::new().fg(Color::Red).add_modifier(Modifier::BOLD);
const UNSURE: Style = Style::new().fg(Color::Yellow);
const GOOD: Style = Style::new().fg(Color::Green);

pub(super) fn draw(frame: &mut Frame<'_>, view: &mut View) {
    let problems = view.cluster.problems();
    // Problems and events leave the members half of the screen.
    let quarter = frame.area().height / 4;
    let [title, trouble, traffic, members, events, help] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length((problems.len() as u16).min(quarter)),
        Constraint::Length(2),
        Constraint::Min(0),
        Constraint::Length(quarter),
        Constraint::Length(1),
    ])
    .areas(frame.area());
    let colour = if view.error.is_some() || !problems.is_empty() { BAD } else { GOOD };
    let state = match &view.error {
        Some(error) => error.clone(),
        None if view.cluster.rows.is_empty() => "asking the agent".into(),
        None => view.cluster.verdict(),
    };
    let name = view.cluster.rows.iter().find(|row| view.cluster.info.id == row.id);
    let name = name.map_or_else(String::new, |row| printable(&format!("{} {}  ", row.name, row.addr)));
    frame.render_widget(Line::from(vec![Span::styled(name, BOLD), Span::styled(state, colour)]), title);
    frame.render_widget(Paragraph::new(problems.into_iter().map(Line::from).collect::<Vec<_>>()), trouble);
    draw_rates(frame, &view.rates, traffic);
    (if view.shows_work { draw_work } else { draw_members })(frame, view, members);
    let lines: Vec<Line<'_>> = view.events.iter().map(|event| Line::from(event.as_str())).collect();
    frame.render_widget(Paragraph::new(lines), events);
    let held = if view.is_held { "p go on with events" } else { "p hold events" };
    let other = if view.shows_work { "members" } else { "tasks, workers, locks, votes" };
    frame.render_widget(Line::styled(format!("q quit   arrows scroll   {held}   tab {other}"), DIM), help);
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

fn draw_work(frame: &mut Frame<'_>, view: &mut View, area: Rect) {
    let mut lines = Vec::new();
    for (header, rows) in view.cluster.work.tables() {
        let rows = rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect());
        let rows: Vec<Vec<String>> =
            [header.iter().map(ToString::to_string).collect()].into_iter().chain(rows).collect();
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..header.len()).map(width).collect();
        for (at, row) in rows.iter().enumerate() {
            let cells = row.iter().zip(&widths).map(|(cell, width)| Span::from(format!("{cell:width$}  ")));
            lines.push(cells.collect::<Line<'_>>().style(if at == 0 { HEADING } else { Style::new() }));
        }
        lines.push(Line::default());
    }
    if lines.is_empty() {
        lines.push(Line::from("no tasks, workers, locks or open votes"));
    }
    view.scroll = view.scroll.min(lines.len().saturating_sub(area.height.into()));
    frame.render_widget(Paragraph::new(lines.split_off(view.scroll)), area);
}

fn draw_members(frame: &mut Frame<'_>, view: &mut View, area: Rect) {
    let rows = &view.cluster.rows;
    // The heading takes one line.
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
    let widths = [
        Constraint::Fill(3),
        Constraint::Length(7),
        Constraint::Length(10),
        Constraint::Fill(2),
        Constraint::Fill(1),
        Constraint::Fill(3),
    ];
    let table = Table::new(rows.iter().skip(view.scroll).take(fitting).map(cells), widths)
        .header(TableRow::new(Row::HEADER).style(HEADING));
    frame.render_widget(table, area);
}

#[cfg(test)]
mod tests {
    use gossip_api::Member;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use serde_json::json;

    use super::*;
    use crate::client::Reply;

    fn member(name: &str, status: Status) -> Member {
        Member { id: name.into(), name: name.into(), status, addr: "a:1".into(), ..Member::default() }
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

    #[test]
    fn the_screen_shows_members_with_problems_first_and_fits_any_size() {
        let mut rows: Vec<Row> =
            (0..30).map(|at| Row::new(member(&format!("m{at}"), Status::Alive), Some(1.5), None)).collect();
        rows.insert(0, Row::new(member("gone", Status::Down), None, Some((2, 9.0))));
        let problems = json!([{ "problem": "1 member is down: gone", "next": "see" }]);
        let mut view = View::default();
        (view.cluster.info.id, view.cluster.rows) = ("m0".into(), rows);
        view.cluster.status = Reply::read(json!({ "keys": 7, "problems": problems })).unwrap();
        view.events.push_front("key k = v".into());
        let text = screen(&mut view, 80, 24);
        for words in
            ["m0 a:1  30 of 31 members alive", "down: gone: see", "2, for 9 s", "1.50 ms", "key k = v", "q quit"]
        {
            assert!(text.contains(words), "{words} is not in\n{text}");
        }
        assert!(!text.contains("m29"));
        view.scroll = usize::MAX;
        assert!(screen(&mut view, 80, 24).contains("m29"));
        for (width, height) in [(1, 1), (20, 5), (300, 100)] {
            screen(&mut view, width, height);
        }
    }
}
