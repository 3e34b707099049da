//! The `console` blocks of the README and of the start page work as they are printed.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use gossip_conformance::child::{OPT_OUTS, child_command};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::support::{Site, poll_until};

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the repository, or the folder in `GOSSIP_MANUAL`, which has only the README and `docs` of a release.
pub(crate) fn root() -> PathBuf {
    std::env::var_os("GOSSIP_MANUAL").map_or_else(repository, PathBuf::from)
}

/// Returns `released` if the manual still has that page, or else the page that it was merged into.
pub(crate) fn released_or(released: &'static str, current: &'static str) -> &'static str {
    if root().join(released).exists() { released } else { current }
}

/// Returns the Markdown files in `docs` and `docs/internals`, by their paths from `docs`.
pub(crate) fn manual_pages() -> Vec<String> {
    let mut pages = Vec::new();
    for folder in ["", "internals/"] {
        let path = root().join("docs").join(folder);
        // The released manual has no `internals`.
        if !path.exists() {
            continue;
        }
        let files = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
        let files = files.filter(|file| file.extension().is_some_and(|extension| extension == "md"));
        pages.extend(files.map(|file| format!("{folder}{}", file.file_name().unwrap().display())));
    }
    pages.sort();
    pages
}

/// Returns the fenced blocks of a page that are in this language.
pub(crate) fn blocks(page: &str, language: &str) -> Vec<String> {
    let page = fs::read_to_string(root().join(page)).unwrap();
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| Some(block.strip_prefix(language)?.strip_prefix('\n')?.into())).collect()
}

/// Repeats `attempt` until it succeeds, as a reader would who waits a moment between commands.
pub(crate) fn eventually<T>(line: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    poll_until(attempt).unwrap_or_else(|seen| panic!("$ {line}\n{seen}"))
}

/// A reader's shell. Its agents get free ports in place of the printed ones. Programs in its folder `bin` come first.
pub(crate) struct Shell {
    pub(crate) site: Site,
    jobs: Vec<Child>,
    addresses: Vec<(String, String)>,
    /// Whether the page is pasted whole, so that each command has one try.
    is_pasted: bool,
}

impl Shell {
    pub(crate) fn new(is_pasted: bool) -> Self {
        Self { site: Site::new(), jobs: Vec::new(), addresses: Vec::new(), is_pasted }
    }

    fn localised(&self, text: &str) -> String {
        self.addresses.iter().fold(text.into(), |text: String, (printed, real)| text.replace(printed, real))
    }

    fn command(&self, line: &str) -> Command {
        let binaries = Path::new(env!("CARGO_BIN_EXE_gossip")).parent().unwrap();
        let mut command = child_command("sh");
        command.args(["-c", &self.localised(line)]).current_dir(self.site.folder.path()).stdin(Stdio::null());
        command
            .env("PATH", format!("{}:{}:{}", self.site.arg("bin"), binaries.display(), std::env::var("PATH").unwrap()));
        command.env("GOSSIP_SOCKET", self.site.path("default.sock")).process_group(0);
        // A reader's agents run with the defaults.
        command.env("XDG_STATE_HOME", self.site.path("state"));
        for variable in OPT_OUTS {
            command.env_remove(variable);
        }
        command
    }

    pub(crate) fn start(&mut self, line: &str) {
        let bind = line.split(' ').skip_while(|word| *word != "--bind").nth(1);
        let mut command = self.command(&bind.map_or(line.into(), |bind| line.replace(bind, "127.0.0.1:0")));
        let output = self.site.path(&format!("job-{}", self.jobs.len()));
        self.jobs.push(command.stdout(File::create(&output).unwrap()).stderr(Stdio::null()).spawn().unwrap());
        let Some(bind) = bind else { return };
        let real = eventually(line, || {
            let ready = fs::read_to_string(&output).unwrap();
            let address = ready.split([' ', ',']).find(|word| word.starts_with("127.0.0.1:"));
            address.filter(|_| ready.ends_with('\n')).map(String::from).ok_or_else(|| ready.clone())
        });
        self.addresses.push((bind.into(), real));
    }

    /// Runs a command. Its output must begin with the printed lines, in which `…` stands for the rest of a line.
    pub(crate) fn run(&self, line: &str, printed: &str) {
        let (words, printed) =
            (|line: &str| Vec::from_iter(line.split_whitespace()).join(" "), self.localised(printed));
        eventually(line, || {
            let output = self.command(line).output().unwrap();
            let text = String::from_utf8_lossy(&output.stdout);
            let mut lines = text.lines().map(words);
            let fits = printed.lines().all(|wanted| match wanted.split_once('…') {
                Some((start, _)) => lines.next().is_some_and(|line| line.starts_with(&words(start))),
                None => lines.next() == Some(words(wanted)),
            });
            let works = fits && output.status.success();
            assert!(works || !self.is_pasted, "$ {line}\n{output:?}");
            if works { Ok(()) } else { Err(format!("{output:?}")) }
        });
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        for job in &mut self.jobs {
            _ = kill_process_group(Pid::from_child(job), Signal::KILL);
            _ = job.wait();
        }
    }
}

/// Builds take minutes, so only the packages and paths that a `cargo` command names are looked up.
fn check_names(line: &str) {
    let words = Vec::from_iter(line.split(' '));
    let lock = fs::read_to_string(repository().join("Cargo.lock")).unwrap();
    for pair in words.windows(2) {
        match pair {
            ["-p", name] => assert!(lock.contains(&format!("name = \"{name}\"\n")), "{line}"),
            ["--path", path] => assert!(repository().join(path).join("src/main.rs").exists(), "{line}"),
            _ => {}
        }
    }
}

/// Splits the text of `console` blocks into commands, each with the output that is printed below it.
pub(crate) fn steps(session: &str) -> Vec<(String, String)> {
    let session = format!("\n{session}");
    let steps = session.split("\n$ ").skip(1).map(|step| step.split_once('\n').unwrap_or((step, "")));
    steps.map(|(line, printed)| (line.into(), printed.into())).collect()
}

fn follow(page: &str, is_pasted: bool) -> Shell {
    let mut shell = Shell::new(is_pasted);
    for (line, printed) in &steps(&blocks(page, "console").concat()) {
        match line.strip_suffix(" &") {
            Some(job) => shell.start(&format!("exec {job}")),
            None if line.contains("submit --can count") && page == "docs/start.md" => {
                shell.run(line, printed);
                // The text below that block asks for this.
                shell.run(&format!("kill {}", shell.jobs.last().unwrap().id()), "");
            }
            None if line.starts_with("cargo ") => check_names(line),
            None => shell.run(line, printed),
        }
    }
    assert!(shell.addresses.len() >= 2, "{page} starts no cluster");
    shell
}

#[test]
fn the_commands_of_the_readme_work_at_the_first_try() {
    follow("README.md", true);
}

#[test]
fn start_page_commands_succeed_and_leave_no_processes() {
    let mut shell = follow("docs/start.md", false);
    for (index, job) in shell.jobs.iter_mut().enumerate() {
        eventually("jobs", || job.try_wait().unwrap().ok_or_else(|| format!("job {} still runs", index + 1)));
    }
}

#[test]
fn the_program_of_the_readme_is_the_example_of_gossip_mesh() {
    let example = fs::read_to_string(root().join("gossip-mesh/examples/hello.rs")).unwrap();
    assert_eq!(blocks("README.md", "rust"), [example]);
}

/// Returns the cells of a table row, without the links that may follow its label in parentheses.
fn cells(row: &str) -> Vec<&str> {
    let cells = row.trim_matches('|').split('|').map(str::trim);
    cells.map(|cell| cell.split_once(" ([").map_or(cell, |(label, _links)| label)).collect()
}

#[test]
fn the_figures_of_the_readme_are_those_of_the_benchmarks() {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let benchmarks = fs::read_to_string(root().join("docs/benchmarks.md")).unwrap();
    let (_, table) = readme.split_once("## Performance\n\n").unwrap();
    let rows = Vec::from_iter(table.lines().take_while(|line| !line.is_empty()));

    for row in rows.iter().filter(|row| !row.contains("---")) {
        let is_published = benchmarks.lines().any(|line| cells(line).starts_with(&cells(row)));
        assert!(is_published, "docs/benchmarks.md has no row that begins with {row}");
    }

    let size = rows.iter().find(|row| row.starts_with("| program: ")).expect("the README has a size row");
    for link in ["](examples/membership/src/main.rs)", "](docs/memory.md#program-size)"] {
        assert!(size.contains(link), "the size row does not have the link {link}");
    }
}

#[test]
fn the_contents_list_every_page() {
    let contents = fs::read_to_string(root().join("docs/README.md")).unwrap();
    for page in manual_pages().iter().filter(|page| *page != "README.md") {
        assert!(contents.contains(&format!("]({page})")), "add {page} to docs/README.md");
    }
}
