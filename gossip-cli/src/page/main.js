// Keeps the page up to date.

/** Time between two samples of the agent's state, and between two comparisons of keys, in milliseconds. */
const SAMPLE = 2000;
const COMPARE = 1000;
/** Time after which the list of members is read again, even if no event said that it changed, in milliseconds. */
const REREAD = 10_000;

const state = {
  /** @type {any} */
  info: undefined,
  /** @type {any} */
  status: undefined,
  /** @type {Member[]} */
  members: [],
  /** Id of the member that the round-trip times begin at. */
  origin: "",
  /** Number of comparisons. */
  turn: 0,
  /** Time of the last answer, and of the last list of members. */
  answered: 0,
  listed: 0,
};

/** Reads the agent's state, and the members if they may have changed. */
async function sample() {
  [state.info, state.status] = await Promise.all([ask("/v1/info"), ask("/v1/status")]);
  state.answered = Date.now();
  addRates(state.info);
  if (readOnly || isListOld()) {
    state.listed = Date.now();
    state.members = (await ask("/v1/members", { all: "true" })).members;
  }
  const here = state.members.find((member) => member.id === state.origin && live(member));
  state.origin = here?.id ?? state.info.id;
  const { members } = await ask("/v1/rtt", { from: state.origin });
  const times = new Map(members.map((/** @type {any} */ row) => [row.id, row.rtt_ms ?? undefined]));
  const lags = new Map(state.status.convergence.lagging.map((/** @type {any} */ row) => [row.name, row]));
  const names = new Map(state.members.map(({ id, name }) => [id, name]));
  for (const member of state.members) {
    member.rtt = times.get(member.id);
    member.lag = lags.get(member.name);
    member.relay = names.get(member.route?.via);
  }
}

/** Whether the list of members is due, or differs from the numbers in the status. */
function isListOld() {
  const listed = (/** @type {string} */ status) => state.members.filter((member) => member.status === status).length;
  const differs = Object.entries(state.status.members).some(([status, number]) => listed(status) !== number);
  return differs || Date.now() - state.listed > REREAD;
}

/** Compares the keys with the members that lack writes, one after the other. A suspect member would not answer. */
async function compareNext() {
  const lacking = state.members.filter((member) => !member.local && member.lag?.status === "alive");
  state.turn += 1;
  const next = lacking[state.turn % lacking.length];
  if (next && !readOnly) next.keys = (await ask("/v1/diff", { member: next.id, limit: "50", timeout_ms: "2000" })).keys;
}

/**
 * Shows a text whose commands stand between backticks.
 * @param {string} text
 */
function withCommands(text) {
  return shown(text, 400).split("`").map((part, at) => (at % 2 ? make("code", "", part) : part));
}

/** Lists the problems, each with the next step. */
function problems() {
  /** @type {{problem: string, next: string}[]} */
  const found = state.status.problems;
  return found.map(({ problem, next }) => make("li", "problem", make("b", "", shown(problem, 400)), " ", ...withCommands(next)));
}

/** Shows the state. */
function show() {
  const silent = Date.now() - state.answered;
  const lost = silent > 3 * SAMPLE;
  document.body.classList.toggle("lost", lost);
  setText("live", lost ? `no response since ${new Date(state.answered).toTimeString().slice(0, 8)}` : "live");
  const { info, members, origin } = state;
  if (!info) return setText("verdict", lost ? "The agent is not responding" : "Connecting to the agent …");
  document.title = `${shown(info.name)} – gossip`;
  setText("agent", shown(info.name));
  setText("where", `${shown(info.addr)}${info.cluster ? `, cluster ${shown(info.cluster)}` : ""}, version ${info.version}`);
  const found = problems();
  const { holding, known } = state.status.convergence;
  const alive = members.filter(({ status }) => status === "alive").length;
  const all = members.filter(({ status }) => status !== "left").length;
  the("health").className = lost || found.length ? "bad" : "good";
  const verdict = alive === all ? `All ${count(all, "member")} alive` : `${alive} of ${count(all, "member")} alive`;
  setText("verdict", lost ? "The agent is not responding" : verdict);
  const isApart = state.status.problems.some(({ kind }) => ["joining", "contact", "keyring", "isolated", "no_relay"].includes(kind));
  const writes = `${holding} of ${known} have ${isApart || alive < all ? "all writes known to this agent" : "all writes"}`;
  const summary = make("li", "", `${writes}, ${count(state.status.keys, "key")}`);
  the("problems").replaceChildren(...found, summary);
  chooseFrom(members.filter(live), origin);
  drawMap(members, origin, choose);
  listMembers(members, the("find").value, origin, choose);
  listDifferences(members);
}

/**
 * Offers the live members as the centre of the map.
 * @param {Member[]} members
 * @param {string} origin
 */
function chooseFrom(members, origin) {
  const select = the("origin");
  const ids = members.map(({ id }) => id).join();
  if (select.dataset.ids !== ids) {
    select.dataset.ids = ids;
    select.replaceChildren(...members.map(({ id, name }) => new Option(shown(name, 40), id)));
  }
  select.value = origin;
}

/**
 * Shows the round-trip times from another member.
 * @param {string} id
 */
async function choose(id) {
  state.origin = id;
  await sample().catch(() => {});
  show();
}

/** @param {any} event */
function take(event) {
  if (event.event === "start") return;
  if (event.event === "message") seen.messages += 1;
  if (event.event === "member") state.listed = 0;
  addEvent(event.event, described(event));
}

/**
 * Repeats some work for as long as the page can be seen.
 * @param {() => Promise<void>} work
 * @param {number} ms
 */
async function repeat(work, ms) {
  for (;;) {
    await visible();
    await work().catch(() => {});
    show();
    await pause(ms);
  }
}

the("origin").addEventListener("change", () => choose(the("origin").value));
the("find").addEventListener("input", show);
addEventListener("resize", show);
the("pause").addEventListener("click", () => {
  const paused = the("pause").getAttribute("aria-pressed") !== "true";
  the("pause").setAttribute("aria-pressed", String(paused));
});
state.answered = Date.now();
follow("/v1/events", take).then(() => addEvent("read-only", "This port shows no events."));
repeat(sample, SAMPLE);
repeat(compareNext, COMPARE);
repeat(sampleTasks, SAMPLE);
repeat(sampleCommittee, SAMPLE);
