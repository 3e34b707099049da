"""Rows for tasks. The amount is the number of tasks that wait without a worker, unless the job is to submit them."""

from functools import partial

from .lab import PAYLOAD, Agent, Lab
from .rows import (
    COMMANDS,
    PYTHON,
    Round,
    Sized,
    by_amount,
    constant,
    cost,
    idle,
    linear,
    repeated,
)

_TASKS = 5000
_BATCH = 1000
# The agent checks its health at this interval.
_HEALTH_CHECK_SECONDS = 5


def _submit(agent: Agent, count: int, **options: object) -> Agent:
    for first in range(0, count, _BATCH):
        tasks = [{"can": "mail", "data": PAYLOAD, **options}] * min(_BATCH, count - first)
        if agent.http("POST", "/v1/tasks/batch", tasks=tasks).count(b'"accepted"') < len(tasks):
            raise RuntimeError("the agent has rejected tasks")
    return agent


def _backlog(lab: Lab, count: int) -> Agent:
    return _submit(Agent(lab), count)


def _request(method: str, target: str, **fields: object) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agent = lab.shared(_backlog, count)
        return repeated([agent], partial(agent.http, method, target, **fields), 50)

    return prepare


def _idle_with_delayed_tasks(lab: Lab, count: int) -> Round:
    return idle([_submit(Agent(lab), count, delay_ms=3_600_000)], _HEALTH_CHECK_SECONDS)


def _list_by_command(lab: Lab, count: int) -> Round:
    agent = lab.shared(_backlog, count)
    return repeated([agent, COMMANDS], partial(agent.run, "--json", "tasks", "--limit", "10"), 5)


def _submit_lines(lab: Lab, count: int) -> Round:
    file = lab.folder / lab.new_name()
    file.write_text(f"{PAYLOAD}\n" * count)

    def measure() -> float:
        with Agent(lab) as agent:
            return cost([agent, COMMANDS], partial(agent.run, "submit", "--can", "mail", "--each-line", str(file)))

    return measure


def _list_by_tool(lab: Lab, count: int) -> Round:
    agent = lab.shared(_backlog, count)
    session = agent.mcp()
    return repeated([agent, session], partial(session.tool, "show_tasks"), 2)


def _idle_session(lab: Lab, count: int) -> Round:
    agent = lab.shared(_backlog, count)
    session = agent.mcp()
    for number in range(5):
        session.tool("submit_task", skill="mail", text=str(number), wait_seconds=0)
    return idle([agent, session], 2)


def _map(lab: Lab, count: int) -> Round:
    agent = Agent(lab)
    mesh = agent.blocking_mesh()

    @mesh.worker("echo", slots=8)
    async def echo(text: str) -> str:
        return text

    return repeated([agent, PYTHON], partial(mesh.map, "echo", [PAYLOAD] * count))


ROWS = [
    constant("HTTP: status with waiting tasks", _request("GET", "/v1/status"), _TASKS),
    constant("HTTP: metrics with waiting tasks", _request("GET", "/metrics"), _TASKS),
    constant("HTTP: list ten tasks", _request("GET", "/v1/tasks?limit=10"), _TASKS),
    constant("HTTP: list running and failed tasks", _request("GET", "/v1/tasks?state=running&state=failed"), _TASKS),
    constant("HTTP: submit a task", _request("POST", "/v1/tasks", can="mail", data=PAYLOAD), _TASKS),
    by_amount("HTTP: idle second with delayed tasks", _idle_with_delayed_tasks, 70_000, 0, 4),
    constant("CLI: list ten tasks", _list_by_command, _TASKS),
    linear("CLI: submit lines as tasks", _submit_lines, 2000),
    constant("MCP: show tasks", _list_by_tool, _TASKS),
    constant("MCP: idle second with five own tasks", _idle_session, _TASKS),
    linear("Python: map over tasks", _map, 200),
]
