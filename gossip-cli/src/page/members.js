// The table of members, and the keys in which they differ from this agent.

/**
 * A member as the agent sees it. `rtt` is measured from the selected origin.
 * @typedef {{
 *   id: string, name: string, status: string, addr: string, zone: string, local: boolean, neighbour?: boolean,
 *   tags: Record<string, string>, route?: any, rtt?: number, lag?: {status: string, writes: number, lag_ms: number}
 * }} Member
 */

/** Time after which the list of members is read again, even if no event said that it changed, in milliseconds. */
const REREAD = 10_000;
/** Maximum number of differing keys that are requested for each member. */
const KEYS_PER_MEMBER = 50;

/** The id of the member from which the user wants to see the round-trip times. */
let chosenOrigin = "";
let isMemberListOld = true;

/** @type {Source<{list: Member[], listedAt: number, origin: Member, times: Map<string, number | undefined>}>} */
const membership = new Source(async (signal) => {
  let { list = [], listedAt = 0 } = membership.value ?? {};
  // The list of a large cluster is long, so it is reused while the events and the counts confirm it.
  const isConfirmed =
    stream.isOpen() && !isMemberListOld && !membership.failure && !differsFromCounts(list, agent.value?.status.members);
  if (!isConfirmed || Date.now() - listedAt > REREAD) {
    isMemberListOld = false;
    list = (await ask("v1/members?all=true", signal)).members;
    listedAt = Date.now();
  }

  const origin = list.find((member) => member.id === chosenOrigin && live(member)) ?? list.find(({ local }) => local);
  if (!origin) throw new Failure("refused", "The agent is not a member of a cluster");
  const { members } = await ask(`v1/rtt?from=${origin.id}`, signal);
  const times = new Map(members.map((/** @type {any} */ row) => [row.id, row.rtt_ms ?? undefined]));
  return { list, listedAt, origin, times };
});

/**
 * @param {Member[]} list
 * @param {Record<string, number>} [counts] the number of members with each status
 */
function differsFromCounts(list, counts = {}) {
  return Object.entries(counts).some(([status, number]) => list.filter((it) => it.status === status).length !== number);
}

/**
 * Returns the members with their round-trip times and missing writes.
 * @returns {Member[]}
 */
function currentMembers() {
  const { list, times } = membership.value;
  const lags = new Map(agent.value.status.convergence.lagging.map((/** @type {any} */ lag) => [lag.name, lag]));
  return list.map((member) => ({
    ...member,
    rtt: live(member) ? times.get(member.id) : undefined,
    lag: member.status === "left" ? undefined : lags.get(member.name),
  }));
}

/** Counts the members that are missing writes, but that the agent does not name because there are too many. */
function unnamedLagging() {
  const { known, holding, lagging } = agent.value.status.convergence;
  return Math.max(0, known - holding - lagging.length);
}

/** @param {Member} member */
function live(member) {
  return member.status === "alive" || member.status === "suspect";
}

/** @param {Member} member */
function zoneOf(member) {
  return member.zone || member.tags.zone || "";
}

/** @param {NonNullable<Member["lag"]>} lag */
function lagInWords({ writes, lag_ms }) {
  return `${count(writes, "write")}, for ${duration(lag_ms)}`;
}

section("members", [agent, membership], () => {
  const { origin } = membership.value;
  const members = currentMembers();
  const names = new Map(members.map(({ id, name }) => [id, name]));
  const filter = the("find").value.trim();
  const found = members.filter((member) => matches(member, filter));
  found.sort((a, b) => urgencyOf(b) - urgencyOf(a) || order(a.name, b.name) || order(a.id, b.id));
  const withoutLag = unnamedLagging() ? "unknown" : "–";

  /** @type {Column<Member>[]} */
  const columns = [
    { title: "Name", cell: (member) => nameButton(member, origin) },
    {
      title: "Status",
      kind: "plain",
      cell: ({ status }) => make("span", "status", make("i", `mark ${status}`), status),
    },
    {
      title: origin.local ? "RTT" : `RTT from ${shown(origin.name)}`,
      kind: "number",
      cell: ({ rtt }) => milliseconds(rtt),
    },
    { title: "Missing writes", cell: ({ lag }) => (lag ? make("b", "lacking", lagInWords(lag)) : withoutLag) },
    { title: "Route", cell: (member) => make("span", member.route ? "relayed" : "soft", routeOf(member, names)) },
    { title: "Address, zone and tags", kind: "plain", cell: (member) => [shown(member.addr), " ", ...tagsOf(member)] },
  ];
  const empty = `No member matches “${shown(filter)}”.`;
  return table(
    { label: "Members", columns, key: ({ id }) => id, empty, advice: "Use the filter to find others." },
    found,
  );
});

/** @param {Member} member */
function urgencyOf({ status, lag }) {
  return { down: 4, suspect: 3, alive: lag ? 2 : 1 }[status] ?? 0;
}

/**
 * @param {Member} member
 * @param {string} filter words that must all occur
 */
function matches(member, filter) {
  const tags = Object.entries(member.tags).map(([key, value]) => `${key}=${value}`);
  const text = [member.name, member.status, member.addr, zoneOf(member), ...tags].join(" ").toLowerCase();
  return filter
    .toLowerCase()
    .split(/\s+/)
    .every((word) => text.includes(word));
}

/**
 * @param {Member} member
 * @param {Member} origin
 */
function nameButton(member, origin) {
  const attributes = {
    class: "name",
    title: "Show the round-trip times from this member",
    "data-origin": member.id,
    "aria-pressed": String(member.id === origin.id),
    "aria-disabled": String(!live(member)),
  };
  return make("button", attributes, shown(member.name));
}

/**
 * Describes how this agent reaches a member.
 * @param {Member} member
 * @param {Map<string, string>} names of all members, by id
 */
function routeOf(member, names) {
  const { route, local } = member;
  if (!live(member)) return "";
  if (route?.unreachable) return "unreachable";
  const way = local ? "this agent" : route?.via ? `via ${shown(names.get(route.via) ?? route.via)}` : "direct";
  return [way, route?.tcp_only ? "TCP only" : route?.behind_nat && "behind NAT"].filter(Boolean).join(", ");
}

/** @param {Member} member */
function tagsOf(member) {
  const tags = Object.entries(member.tags).filter(([key]) => key !== "zone");
  const zone = zoneOf(member) && keyed("zone", make("span", "tag zone", shown(zoneOf(member))));
  return [zone, ...tags.map(([key, value]) => keyed(key, make("span", "tag", shown(`${key}=${value}`))))];
}

/**
 * The latest comparison with each live member that is missing writes, by name.
 * @typedef {{triedAt: number, keys?: any[], total?: number, failure?: Failure}} Comparison
 * @type {Source<{byMember: Map<string, Comparison>, doubt?: string}>}
 */
const comparisons = new Source(async (signal) => {
  /** @type {Map<string, Comparison>} */
  const byMember = new Map(
    laggingNames().map((name) => [name, comparisons.value?.byMember.get(name) ?? { triedAt: 0 }]),
  );
  const [next] = [...byMember].sort(([, a], [, b]) => a.triedAt - b.triedAt);
  if (next) byMember.set(next[0], await compare(...next, signal));
  return { byMember, doubt: [...byMember.values()].find(({ failure }) => failure)?.failure?.message };
});

/**
 * Returns the other members that are missing writes and can be compared. A suspect member would not respond.
 * @returns {string[]}
 */
function laggingNames() {
  const { convergence, name } = agent.value?.status ?? {};
  const lagging = convergence?.lagging ?? [];
  return lagging.flatMap((/** @type {any} */ lag) => (lag.status === "alive" && lag.name !== name ? lag.name : []));
}

/**
 * @param {string} member
 * @param {Comparison} previous
 * @param {AbortSignal} signal
 * @returns {Promise<Comparison>}
 */
async function compare(member, previous, signal) {
  const query = new URLSearchParams({ member, limit: String(KEYS_PER_MEMBER), timeout_ms: "2000" });
  try {
    const { keys, only_here, only_there, different } = await ask(`v1/diff?${query}`, signal);
    return { triedAt: Date.now(), keys, total: only_here + only_there + different };
  } catch (failure) {
    // One member that does not respond must not keep the others from their turns.
    if (failure instanceof Failure && failure.kind === "refused") return { ...previous, triedAt: Date.now(), failure };
    throw failure;
  }
}

section("keys", [agent, comparisons], () => {
  const { known, holding } = agent.value.status.convergence;
  if (holding >= known) return [note("empty", "No member is missing writes.")];

  const compared = laggingNames()
    .sort(order)
    .flatMap((member) => {
      const { keys, total = 0 } = comparisons.value.byMember.get(member) ?? {};
      return keys ? [{ total, rows: keys.map((key) => ({ ...key, member })).sort((a, b) => order(a.key, b.key)) }] : [];
    });
  /** @type {Column<any>[]} */
  const columns = [
    { title: "Key", cell: ({ key }) => shown(key) },
    { title: "Member", cell: ({ member }) => shown(member) },
    {
      title: "Difference",
      cell: ({ here, there }) =>
        !there.length ? "missing on member" : !here.length ? "missing locally" : "versions differ",
    },
  ];
  const progress = laggingNames().length
    ? `Compared with ${compared.length} of them, which also repairs their keys.`
    : "Keys can only be compared with other members that are alive.";
  const layout = {
    label: "Keys that differ",
    columns,
    key: (/** @type {any} */ { member, key }) => JSON.stringify([member, key]),
    empty: compared.length ? "The comparison found no difference." : "",
    advice: "`gossip diff MEMBER` lists more.",
  };
  return [
    note("summary", `Writes are missing at ${count(known - holding, "member")}. ${progress}`),
    ...table(
      layout,
      compared.flatMap(({ rows }) => rows),
      compared.reduce((sum, { total }) => sum + total, 0),
    ),
  ];
});
