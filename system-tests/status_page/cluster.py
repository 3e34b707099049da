"""The agents of one test."""

from contextlib import ExitStack
from pathlib import Path

from launcher import Agent, Process, free_ports, wait_until

# Seconds. It only catches a hang.
TIMEOUT = 60
# A busy machine must not get a member declared down, unless a test waits for that.
PATIENT = 'membership.suspicion.patience = "60s"'
# Rare probes make hundreds of agents cheap.
QUIET = f'{PATIENT}\nmembership.probe_interval = "10s"'


class Cluster:
    """Starts agents with their default security: a shared local key, and a generated token for each HTTP port."""

    def __init__(self, binary: str, folder: Path, cleanup: ExitStack) -> None:
        self.agents: dict[str, Agent] = {}
        self._binary = binary
        self._folder = folder
        self._cleanup = cleanup
        self._options: dict[str, list[str]] = {}

    def start(self, name: str, *options: str, settings: str = PATIENT) -> Agent:
        """Starts an agent, and waits until it has joined the first one."""
        number = len(self.agents)
        config = self._folder / f"{number}.toml"
        config.write_text(f'preset = "local"\n{settings}\n')
        gossip, http, read_only = (f"127.0.0.1:{port}" for port in free_ports(3))
        self._options[name] = [
            f"--bind={gossip}",
            f"--http={http}",
            f"--http-read-only={read_only}",
            f"--config={config}",
            f"--socket={self._folder / f'{number}.sock'}",
            *options,
        ]
        if not self.agents:
            return self.restart(name)

        first = next(iter(self.agents.values()))
        self._options[name].append(f"--join={first.ready['addr']}")
        agent = self.restart(name)
        for member in first, agent:
            self._wait_for_all(member)
        return agent

    def start_crowd(self, count: int) -> None:
        """Starts agents without HTTP ports, which join the first one. It does not wait until they have."""
        config = self._folder / "crowd.toml"
        config.write_text(QUIET)
        contact = next(iter(self.agents.values())).ready["addr"]
        options = ["--bind=127.0.0.1:0", f"--join={contact}", f"--config={config}"]
        for name in (f"node-{number}" for number in range(count)):
            self._options[name] = [*options, f"--socket={self._folder / name}.sock"]
            self.restart(name)

    def restart(self, name: str) -> Agent:
        """Starts an agent that is not running, with the options that it had before."""
        variables = {"GOSSIP_INSECURE": "0", "XDG_STATE_HOME": str(self._folder)}
        agent = self.agents[name] = Agent(self._binary, name, *self._options[name], variables=variables)
        self._cleanup.callback(agent.kill)
        return agent

    def replace(self, name: str, successor: str) -> Agent:
        """Kills an agent, and starts one with another name on its ports."""
        self.agents.pop(name).kill()
        self._options[successor] = self._options.pop(name)
        return self.restart(successor)

    def run_in_background(self, agent: Agent, *arguments: str) -> Process:
        """Runs a command until the test ends."""
        process = agent.run_in_background(*arguments)
        self._cleanup.callback(process.kill)
        return process

    def hold_lock(self, agent: Agent, name: str) -> Process:
        holder = self.run_in_background(agent, "lock", name, "--", *until_parent_ends())

        def is_held() -> bool:
            return any(lock["name"] == name and lock["holder"] for lock in agent.ask("locks")["locks"])

        wait_until(f"the lock {name} is held", is_held, TIMEOUT, interval=0.2)
        return holder

    def _wait_for_all(self, agent: Agent) -> None:
        wait_until("all have joined", lambda: len(agent.ask("members")["members"]) == len(self.agents), TIMEOUT, 0.2)


def until_parent_ends() -> list[str]:
    """A command for a task or a lock that keeps running, and does not outlive the test."""
    return ["sh", "-c", "exec tail --pid=$PPID -f /dev/null"]


def token_file(agent: Agent) -> Path:
    return Path(agent.ready["http_token_file"])


def url_of(agent: Agent, host: str = "127.0.0.1") -> str:
    """The address of the page. The browser keeps the token as if the user had entered it."""
    port = agent.ready["http"].rpartition(":")[2]
    return f"http://operator:{token_file(agent).read_text().strip()}@{host}:{port}/"
