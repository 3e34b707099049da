// Lists: members, keys that differ, and events.

/** Maximum number of members, keys and events that are listed. */
const ROWS = 200;
/** Kinds of events that come with each write or message. They have their own list, so that they push no others out. */
const DATA_EVENTS = ["key", "message", "gap", "unacknowledged"];

/**
 * Describes the writes that a member lacks.
 * @param {Member} member
 */
function lackOf(member) {
  if (!member.lag) return "–";
  return `${count(member.lag.writes, "write")}, for ${Math.round(member.lag.lag_ms / 1000)} s`;
}

/**
 * Describes how this agent reaches a member.
 * @param {Member} member
 */
function routeOf({ route, relay, local, status }) {
  if (!route) return local || status === "down" || status === "left" ? "" : "direct";
  if (route.unreachable) return "unreachable";
  const way = route.via ? `via ${shown(relay ?? route.via, 40)}` : local ? "" : "direct";
  return [way, route.tcp_only ? "TCP only" : route.behind_nat && "behind NAT"].filter(Boolean).join(", ");
}

/**
 * Lists the members, those with problems first.
 * @param {Member[]} members
 * @param {string} find
 * @param {string} origin
 * @param {(id: string) => void} choose
 */
function listMembers(members, find, origin, choose) {
  const words = find.toLowerCase().split(/\s+/).filter(Boolean);
  const found = members.filter((member) => {
    const tags = Object.entries(member.tags).map(([key, value]) => `${key}=${value}`);
    const text = [member.name, member.status, member.addr, zoneOf(member), ...tags].join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  });
  const rank = (/** @type {Member} */ member) =>
    ({ down: 0, suspect: 1, alive: member.lag ? 2 : 3, left: 4 })[member.status] ?? 3;
  found.sort((a, b) => rank(a) - rank(b) || order(a.name, b.name) || order(a.id, b.id));
  const focused = document.activeElement?.getAttribute("data-id");
  setRows("rows", found.slice(0, ROWS).map((member) => memberRow(member, origin, choose)));
  // A new row replaces the old one, and must keep the focus.
  if (focused) the("rows").querySelector(`[data-id="${CSS.escape(focused)}"]`)?.focus();
  the("more").textContent = found.length > ROWS ? `Showing ${ROWS} of ${found.length} members. Use the filter to find others.` : "";
}

/**
 * @param {Member} member
 * @param {string} origin
 * @param {(id: string) => void} choose
 */
function memberRow(member, origin, choose) {
  const button = make("button", "name", shown(member.name, 40));
  button.dataset.id = member.id;
  button.title = "Show the round-trip times from this member";
  button.setAttribute("aria-pressed", String(member.id === origin));
  button.addEventListener("click", () => choose(member.id));
  const tags = Object.entries(member.tags).filter(([key]) => key !== "zone");
  const labels = tags.map(([key, value]) => make("span", "tag", shown(`${key}=${value}`, 40)));
  const zone = zoneOf(member) ? [make("span", "tag zone", shown(zoneOf(member), 40))] : [];
  const lacks = lackOf(member).split(/(?<=,) /).flatMap((part, at) => [at ? " " : "", make("span", "word", part)]);
  const status = make("span", `status ${member.status}`, make("i", `mark ${member.status}`), member.status);
  return make(
    "tr",
    member.status,
    make("th", "", button),
    make("td", "plain", status),
    make("td", "number", member.local ? "" : milliseconds(live(member) ? member.rtt : undefined)),
    make("td", member.lag ? "lacking" : "", ...lacks),
    make("td", member.route ? "relayed" : "soft", routeOf(member)),
    make("td", "plain", shown(member.addr), " ", ...zone, ...labels),
  );
}

/**
 * Lists the keys in which live members that lack writes differ from this agent.
 * @param {Member[]} members
 */
function listDifferences(members) {
  const lacking = members.filter((member) => member.lag?.status === "alive");
  const rows = lacking.flatMap((member) =>
    (member.keys ?? []).map(({ key, here, there }) => {
      const difference = !there.length ? "missing on member" : !here.length ? "missing locally" : "versions differ";
      return make("tr", "", make("th", "", shown(key)), make("td", "", shown(member.name, 40)), make("td", "", difference));
    }),
  );
  setRows("differences", rows.slice(0, ROWS));
  the("differing").hidden = !rows.length;
  the("compared").textContent = lacking.length
    ? `${count(lacking.length, "live member")} with missing writes${readOnly ? "" : ". Comparing keys, which also repairs them"}.`
    : "No live member lacks writes.";
}

/**
 * Adds an event to its list, the newest first.
 * @param {string} kind
 * @param {string} text
 */
function addEvent(kind, text) {
  if (the("pause").getAttribute("aria-pressed") === "true") return;
  const time = new Date().toTimeString().slice(0, 8);
  const list = the(DATA_EVENTS.includes(kind) ? "data-events" : "cluster-events");
  // A flood of writes repeats this warning.
  if (kind === "lagged") list.querySelector(".lagged")?.remove();
  list.prepend(make("li", `event ${kind}`, make("time", "", time), make("b", "", kind), make("span", "", text)));
  if (list.childElementCount > ROWS) list.lastElementChild.remove();
}

/**
 * Describes an event of the agent.
 * @param {any} event
 */
function described(event) {
  const said = (/** @type {string} */ name) =>
    prose(event[name] ?? (event[`${name}_hex`] ? `0x${event[`${name}_hex`]}` : ""), 80);
  switch (event.event) {
    case "member":
      return `${said("name")} ${said("change")}, ${said("addr")}`;
    case "key":
      return event.deleted ? `${shown(event.key, 80)} deleted` : `${shown(event.key, 80)} = ${prose(valueOf(event), 80)}`;
    case "message":
      return `${said("from")} to ${said("topic")}: ${said("payload")}`;
    case "partition":
    case "healed":
      return `${event.reachable} of ${count(event.roster, "member")} are reachable`;
    case "diverged":
      return `writes are missing at ${event.lagging} of ${count(event.known, "member")}`;
    case "converged":
      return "all members have caught up";
    case "leader":
      return event.leader ? `${said("leader")} leads ${said("role")}, token ${event.token}` : `${said("role")} has no leader`;
    case "decision":
      return `proposal ${event.id} is ${said("outcome")}`;
    case "mode":
      return `the committee ${event.mode === "read-only" ? "has lost quorum" : "has regained quorum"}`;
    case "namesake":
      return `name conflict for ${said("name")}: ${said("addr")} keeps running, ${said("loser_addr")} stops`;
    case "address":
      return `peers see this agent at ${said("observed")}, but it advertises ${said("advertised")}`;
    case "stranger":
      return `${said("addr")} belongs to another cluster and was rejected`;
    case "gap":
      return `some or all of messages ${event.first} to ${event.last} from ${said("from")} were missed`;
    case "unacknowledged":
      return `no member has acknowledged message ${said("version")}`;
    case "left":
      return "this agent has left the cluster";
    case "join":
      return `${said("contact")}: ${event.error ? said("error") : count(event.members, "member")}`;
    case "reload":
      return event.error ? said("error") : `changed: ${shown((event.changed ?? []).join(", ") || "nothing")}`;
    case "lagged":
      return `${event.missed} events were missed`;
    default:
      return shown(Object.entries(event).flatMap(([name, value]) => (name === "event" ? [] : `${name} ${value}`)).join(", "));
  }
}

/** @param {any} event */
function valueOf(event) {
  if (event.value_hex) return `0x${event.value_hex}`;
  return typeof event.value === "string" ? event.value : JSON.stringify(event.value);
}
