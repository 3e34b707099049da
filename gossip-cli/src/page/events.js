// The lists of recent events.

/** Kinds of events that come with each write or message. They have their own list, so that they push no others out. */
const DATA_EVENTS = ["key", "message", "gap", "unacknowledged"];
/** Maximum length of a value or a message in the list. */
const EXCERPT = 80;
/** Minimum time between two redraws of the lists, in milliseconds. */
const EVENT_BATCH = 250;

/**
 * An entry of a list. One that marks a gap has the time at which the gap began.
 * @typedef {{kind: string, text: string, number: number, time: number, since?: number}} Entry
 */

/**
 * The newest entries, oldest first, and the number of older ones that did not fit.
 * @typedef {{entries: Entry[], dropped: number}} EventList
 */

/** Records events, also while the user has paused their display. */
class EventLog {
  /** @type {{cluster: EventList, data: EventList}} */
  #lists = { cluster: { entries: [], dropped: 0 }, data: { entries: [], dropped: 0 } };
  #count = 0;
  /**
   * The lists and the count when the user paused them.
   * @type {{lists: {cluster: EventList, data: EventList}, count: number} | undefined}
   */
  #paused;
  #isDrawScheduled = false;

  /** @param {{kind: string, text: string}} event */
  add(event) {
    // A flood of writes repeats the warning `lagged`, so it goes with them.
    const isData = DATA_EVENTS.includes(event.kind) || event.kind === "lagged";
    this.#count += 1;
    this.#append(isData ? this.#lists.data : this.#lists.cluster, event);
    if (event.kind === "lagged")
      this.#markGap(this.#lists.cluster, Date.now(), "they arrived faster than this page could read them");
  }

  /**
   * Marks a time that ends now, whose events this page has not received.
   * @param {number} since
   * @param {string} cause
   */
  addGap(since, cause) {
    this.#count += 1;
    for (const list of Object.values(this.#lists)) this.#markGap(list, since, cause);
  }

  /**
   * @param {EventList} list
   * @param {number} since
   * @param {string} cause
   */
  #markGap(list, since, cause) {
    // Consecutive gaps with one cause are merged, so that they push no events out.
    const newest = list.entries.at(-1);
    if (newest?.since && newest.text.endsWith(cause)) {
      since = newest.since;
      list.entries.pop();
    }
    this.#append(list, {
      kind: "missed",
      text: `events since ${clock(since)} may be missing, because ${cause}`,
      since,
    });
  }

  /**
   * @param {EventList} list
   * @param {{kind: string, text: string, since?: number}} event
   */
  #append(list, event) {
    list.entries.push({ ...event, number: this.#count, time: Date.now() });
    if (list.entries.length > ROWS) {
      list.entries.shift();
      list.dropped += 1;
    }

    if (this.#isDrawScheduled) return;
    this.#isDrawScheduled = true;
    setTimeout(() => {
      this.#isDrawScheduled = false;
      changed(stream);
    }, EVENT_BATCH);
  }

  /** Pauses or resumes the display, and returns whether it is paused now. */
  togglePause() {
    this.#paused = this.#paused ? undefined : { lists: structuredClone(this.#lists), count: this.#count };
    changed(stream);
    return !!this.#paused;
  }

  /**
   * @param {"cluster" | "data"} name
   * @param {string} label
   * @param {string} empty
   * @returns {Content[]}
   */
  content(name, label, empty) {
    const { entries, dropped } = (this.#paused?.lists ?? this.#lists)[name];
    const items = entries.toReversed().map(({ kind, text, number, time }) => {
      const parts = [make("time", "", clock(time)), make("b", "", kind), make("span", "", text)];
      return keyed(String(number), make("li", `event ${kind}`, ...parts));
    });
    const region = { class: "scroll", tabindex: "0", role: "region", "aria-label": label };
    return [
      this.#paused &&
        keyed("paused", make("p", "paused", `Paused, with ${count(this.#count - this.#paused.count, "new event")}.`)),
      items.length ? make("div", region, make("ol", { reversed: "" }, ...items)) : note("empty", empty),
      dropped > 0 && note("more", `Showing the newest ${ROWS} of ${ROWS + dropped}.`),
    ];
  }
}

const log = new EventLog();

// A stream stays open while the agent is frozen or unreachable, so the lists are only current while the agent responds.
section("recent", [stream, agent], () =>
  log.content("cluster", "Recent events", "Membership and committee changes appear here."),
);
section("data-events", [stream, agent], () =>
  the("data-events").open ? log.content("data", "Writes and messages", "New writes and messages appear here.") : [],
);

/**
 * Describes an event of the agent.
 * @param {any} event
 */
function described(event) {
  const field = (/** @type {string} */ name) =>
    event[name] ?? (event[`${name}_hex`] ? `0x${event[`${name}_hex`]}` : "");
  const said = (/** @type {string} */ name) => shown(field(name));
  switch (event.event) {
    case "member":
      return `${said("name")} ${said("change")}, ${said("addr")}`;
    case "key":
      return event.deleted ? `${said("key")} deleted` : `${said("key")} = ${prose(textOfValue(event), EXCERPT)}`;
    case "message":
      return `${said("from")} to ${said("topic")}: ${prose(field("payload"), EXCERPT)}`;
    case "partition":
    case "healed":
      return `${event.reachable} of ${count(event.roster, "member")} are reachable`;
    case "diverged":
      return `writes are missing at ${event.lagging} of ${count(event.known, "member")}`;
    case "converged":
      return "all members have caught up";
    case "leader":
      return event.leader
        ? `${said("leader")} leads ${said("role")}, token ${event.token}`
        : `${said("role")} has no leader`;
    case "decision":
      return `proposal ${event.id} is ${said("outcome")}`;
    case "mode":
      if (event.mode === "none") return "this agent knows of no committee";
      return `the committee ${event.mode === "read-only" ? "has lost quorum" : "has quorum"}`;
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
      return shown(
        Object.entries(event)
          .flatMap(([name, value]) => (name === "event" ? [] : `${name} ${value}`))
          .join(", "),
      );
  }
}

/** @param {any} event */
function textOfValue(event) {
  if (event.value_hex) return `0x${event.value_hex}`;
  return typeof event.value === "string" ? event.value : JSON.stringify(event.value);
}
