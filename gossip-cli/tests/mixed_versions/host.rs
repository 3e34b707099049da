//! Runs an agent and its clients from the same binary, which may be that of a release.

use std::process::{Child, Command, Stdio};

use gossip_conformance::child::child_command;

use crate::support::{Agent, Site};

/// An agent with a data directory, and the clients that run in the background.
pub(super) struct Host {
    pub(super) agent: Agent,
    binary: String,
    socket: String,
    clients: Vec<Child>,
}

impl Host {
    pub(super) fn start(site: &Site, binary: &str, name: &str, more: &[&str]) -> Self {
        let data = site.arg(&format!("{name}.data"));
        let agent = site.start_release(binary, name, &[&["--data-dir", &data], more].concat());
        let socket = site.arg(&format!("{name}.sock"));
        Self { agent, binary: binary.into(), socket, clients: Vec::new() }
    }

    pub(super) fn command(&self, args: &[&str]) -> Command {
        let mut command = child_command(&self.binary);
        command.args(["--socket", &self.socket]).args(args).stdin(Stdio::null());
        command
    }

    #[track_caller]
    pub(super) fn run(&self, args: &[&str]) -> String {
        let ended = self.command(args).output().unwrap();
        let name = &self.agent.name;
        let errors = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.success(), "{name}: {:.100}: {errors}", args.join(" "));
        String::from_utf8(ended.stdout).unwrap().trim().into()
    }

    pub(super) fn spawn(&mut self, args: &[&str]) {
        self.clients.push(self.command(args).stdout(Stdio::null()).spawn().unwrap());
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        for client in &mut self.clients {
            // The client may have ended with its agent.
            let _ = client.kill();
            let _ = client.wait();
        }
    }
}
