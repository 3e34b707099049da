// The agent's own state, and the headline. Their wording and rules are those of `gossip status`.

/** @type {Record<string, string>} */
const VERDICTS = {
  ok: "Everything is all right",
  warning: "This agent is working, but has warnings",
  failing: "This agent is unhealthy",
};
/** Kinds of problems that suggest that this agent is cut off from some members. */
const APART = ["joining", "contact", "keyring", "isolated", "no_relay", "advertise"];

/** @type {Source<{info: any, status: any, run: string}>} */
const agent = new Source(async (signal) => {
  const [info, status] = await Promise.all([ask("v1/info", signal), ask("v1/status", signal)]);
  const run = `${info.id} ${info.generation}`;
  // Nothing on the page applies to another agent that has taken over the port.
  if (agent.value && agent.value.info.name !== info.name) location.reload();
  else if (agent.value && agent.value.run !== run) onRestart(agent.readAt);
  if (membership.value && differsFromCounts(membership.value.list, status.members)) membership.refresh();
  addRates(info, run);
  return { info, status, run };
});

/**
 * Discards what was read from the agent's previous run.
 * @param {number} lastSeen when that run last responded
 */
function onRestart(lastSeen) {
  log.add({ kind: "restart", text: "this agent has restarted" });
  stream.reopenIfOlder(lastSeen);
  isMemberListOld = true;
  for (const source of Source.all) if (source !== agent) source.refresh();
}

section("health", [agent], () => {
  const { members, convergence, keys, problems } = agent.value.status;
  const statuses = ["alive", "suspect", "down", "left"].filter((status) => members[status]);
  const isApart = problems.some((/** @type {any} */ { kind }) => APART.includes(kind));
  const writes = isApart || members.suspect || members.down ? "all locally known writes" : "all writes";
  return [
    note(
      "summary",
      `Members: ${statuses.map((status) => `${members[status]} ${status}`).join(", ")}. `,
      `${convergence.holding} of ${convergence.known} have ${writes}. `,
      make("span", "word", `${count(keys, "key")}.`),
    ),
    ...problems.map((/** @type {any} */ { kind, failure, problem, next }) => {
      const title = make("b", "", `${failure ? "Failure" : "Warning"}: `, ...withCommands(problem));
      return keyed(kind, make("p", "problem", title, " ", ...withCommands(next)));
    }),
  ];
});

/** Shows the agent's verdict while it is current, and otherwise the reason why there is none. */
function drawHeadline() {
  const { failure, value } = agent;
  const { state } = agent.freshness();
  document.body.dataset.state = state;
  render(the("live"), state === "current" ? "live" : value ? `last update at ${clock(agent.readAt)}` : "no data yet");

  const waiting = value ? "Updating …" : "Connecting to the agent …";
  const verdict = state === "current" ? VERDICTS[value.status.status] : (failure?.message ?? waiting);
  the("health").className = state === "current" ? value.status.status : failure ? "failing" : "";
  render(the("verdict"), verdict);
  render(the("advice"), ...withCommands(failure?.advice ?? ""));
  the("sign-in").hidden = !isSignedOut;
  if (!value) return;

  const { name, addr, bind, cluster, version } = value.info;
  const title = `${shown(name)} – gossip`;
  if (document.title !== title) document.title = title;
  render(the("agent"), shown(name));
  render(
    the("where"),
    shown([addr ?? bind, cluster && `cluster ${cluster}`, `version ${version}`].filter(Boolean).join(", ")),
  );
}
