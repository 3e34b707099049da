//! `gossip top`: a live terminal dashboard of the cluster, or a single snapshot as text or JSON.

mod cluster;
mod events;
mod once;
mod rates;
mod screen;
mod text;
mod work;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};

use gossip_api::current::{self as api, EventKind, GetInfo, WatchEvents, millis};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use tokio::sync::mpsc;

use crate::args::TopArgs;
use crate::client::{Client, Stream, described, span};
use crate::exit::Failure;
use crate::supervisor::{Signal, Signals};
use crate::{socket, task};
use cluster::Cluster;
use events::Entry;
use rates::Rates;
use screen::View;

/// Number of members that a page key scrolls by.
const PAGE: usize = 10;
/// Time after which the screen says that the agent does not answer.
const SILENCE: Duration = Duration::from_secs(5);
/// Maximum time that subscribing to events may block the UI. The next refresh retries.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval over which events are batched before a redraw. Redrawing per event would not keep up with bursts.
const FRAME: Duration = Duration::from_millis(100);

/// Shows the cluster until the user quits.
pub(crate) async fn run(args: TopArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let socket = socket::find(socket)?;
    if json || args.once || !std::io::stdout().is_terminal() {
        return once::show(&Client::new(socket), json).await;
    }
    let client = Client::new(socket.clone());
    // A missing agent is reported before the screen is cleared.
    client.call(&GetInfo).await?;
    let (to, looks) = mpsc::channel(1);
    task::spawn(look_again(client, args.interval, to));
    let cannot = |error| {
        Failure::failed(format!("cannot use the terminal: {error}"))
            .hint("use `gossip top --once` for non-interactive output")
    };
    let ended = Signals::unless_ignored(&[Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM])?;
    let mut terminal = ratatui::try_init().map_err(cannot)?;
    let result = watch(&mut terminal, &Client::new(socket), looks, ended).await;
    ratatui::restore();
    result.map_err(cannot)
}

/// One look at the cluster, or the reason why there is none.
type Look = Result<(Cluster, Rates), Failure>;

/// Polls the cluster in the background, so that a slow response does not delay keyboard input.
async fn look_again(client: Client, interval: Duration, to: mpsc::Sender<Look>) {
    let mut rates = Rates::default();
    loop {
        let look = report_silence(Cluster::look(&client), &to).await.map(|cluster| {
            rates.add(Instant::now(), &cluster.info);
            (cluster, rates.clone())
        });
        if to.send(look).await.is_err() {
            return;
        }
        tokio::time::sleep(interval).await;
    }
}

/// Waits for an answer of the agent. While it is overdue, the screen gets the length of the wait each second.
async fn report_silence<T>(answer: impl Future<Output = T>, to: &mpsc::Sender<Look>) -> T {
    let began = tokio::time::Instant::now();
    let mut ticks = tokio::time::interval_at(began + SILENCE, Duration::from_secs(1));
    let mut answer = pin!(answer);
    loop {
        tokio::select! {
            biased;
            answer = &mut answer => return answer,
            _ = ticks.tick() => {
                let age = span(millis(began.elapsed()));
                _ = to.send(Err(Failure::failed(format!("the agent does not answer: no new data for {age}")))).await;
            }
        }
    }
}

async fn subscribe(client: &Client) -> Option<Stream<api::Event>> {
    tokio::time::timeout(SUBSCRIBE_TIMEOUT, client.stream(&WatchEvents::default())).await.ok()?.ok()
}

async fn watch(
    terminal: &mut DefaultTerminal,
    client: &Client,
    mut looks: mpsc::Receiver<Look>,
    mut ended: Signals,
) -> std::io::Result<()> {
    let mut view = View::default();
    let (to, mut keys) = mpsc::channel(16);
    // The thread waits for a key until the process ends.
    std::thread::Builder::new()
        .spawn(move || while event::read().is_ok_and(|event| to.blocking_send(event).is_ok()) {})?;
    let mut events = subscribe(client).await;
    loop {
        terminal.draw(|frame| screen::draw(frame, &mut view))?;
        tokio::select! {
            key = keys.recv() => match key {
                Some(Event::Key(key)) if key.kind != KeyEventKind::Release => {
                    if !view.press(key) {
                        return Ok(());
                    }
                }
                Some(_) => {}
                None => return Ok(()),
            },
            look = looks.recv() => match look {
                Some(Ok((cluster, rates))) => {
                    if let Some(text) = cluster.work.seat_change(&view.cluster.work) {
                        view.add(Entry { kind: EventKind::Mode, arrived: Instant::now(), text });
                    }
                    (view.cluster, view.rates, view.error) = (cluster, rates, None);
                    if events.is_none() {
                        events = subscribe(client).await;
                    }
                }
                Some(Err(failure)) => view.error = Some(failure.message),
                None => return Ok(()),
            },
            () = collect(&mut view, async || next(&mut events).await) => {}
            _ = ended.recv() => return Ok(()),
        }
    }
}

/// Waits for an event, and adds it to the view with all that follow within a [`FRAME`].
async fn collect(view: &mut View, mut next: impl AsyncFnMut() -> Entry) {
    view.add(next().await);
    let end = tokio::time::Instant::now() + FRAME;
    while tokio::time::Instant::now() < end
        && let Ok(entry) = tokio::time::timeout_at(end, next()).await
    {
        view.add(entry);
    }
}

/// Waits for the next event and describes it. The end of the stream is an event, too.
async fn next(events: &mut Option<Stream<api::Event>>) -> Entry {
    let Some(lines) = events else { return std::future::pending().await };
    while let Ok(Some(event)) = lines.next().await {
        if !matches!(*event, api::Event::Start { .. }) {
            let text = text::without_line_end(&described(&event)).into();
            return Entry { kind: event.kind(), arrived: Instant::now(), text };
        }
    }
    *events = None;
    let text = "the agent has stopped: events will be missed until it is back".into();
    Entry { kind: EventKind::Left, arrived: Instant::now(), text }
}

impl View {
    fn add(&mut self, entry: Entry) {
        if !self.is_held {
            self.events.add(entry);
        }
    }

    /// Handles a key. Returns false if it quits.
    fn press(&mut self, key: KeyEvent) -> bool {
        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return false,
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return false,
            KeyCode::Tab | KeyCode::BackTab => (self.shows_work, self.scroll) = (!self.shows_work, 0),
            KeyCode::Char('p') => self.is_held = !self.is_held,
            KeyCode::Down | KeyCode::Char('j') => self.scroll += 1,
            KeyCode::Up | KeyCode::Char('k') => self.scroll = self.scroll.saturating_sub(1),
            KeyCode::PageDown | KeyCode::Char(' ') => self.scroll += PAGE,
            KeyCode::PageUp => self.scroll = self.scroll.saturating_sub(PAGE),
            KeyCode::Home => self.scroll = 0,
            KeyCode::End => self.scroll = usize::MAX - PAGE,
            _ => {}
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_screen_hears_how_long_an_agent_has_been_silent() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("hung.sock");
        let _hung = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        let (to, mut looks) = mpsc::channel(1);
        task::spawn(look_again(Client::new(socket), Duration::from_secs(1), to));
        for age in ["for 5 s", "for 6 s"] {
            let message = looks.recv().await.unwrap().err().unwrap().message;
            assert!(message.ends_with(age), "{message}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_crash_behind_a_flood_is_in_the_next_frame() {
        let (to, mut events) = mpsc::unbounded_channel();
        for kind in std::iter::repeat_n(EventKind::Key, 1000).chain([EventKind::Member]) {
            to.send(Entry { kind, arrived: Instant::now(), text: kind.to_string() }).unwrap();
        }
        let mut view = View::default();
        collect(&mut view, async || events.recv().await.unwrap()).await;
        assert!(view.events.lines(Instant::now()).next().unwrap().ends_with("member"));
    }

    #[test]
    fn keys_scroll_and_quit() {
        let mut view = View::default();
        let mut press = |code| {
            let goes_on = view.press(KeyEvent::new(code, KeyModifiers::NONE));
            (goes_on, view.scroll)
        };
        assert_eq!(press(KeyCode::Up), (true, 0));
        assert_eq!(press(KeyCode::PageDown), (true, PAGE));
        assert_eq!(press(KeyCode::Up), (true, PAGE - 1));
        assert!(!press(KeyCode::Char('q')).0);
        assert!(!view.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)));
        assert!(view.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::NONE)));
    }
}
