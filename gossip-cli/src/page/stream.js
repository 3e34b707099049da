// The stream of events, which all tabs of this page share.
//
// A browser opens at most six connections to one host, so a stream in each tab would block all other requests. One
// visible tab holds the stream, and relays it to the others. Web Locks could elect that tab, but need HTTPS or localhost.

/** Time between two attempts to find the holder or to open the stream, in milliseconds. */
const STREAM_RETRY = 1000;
/** Time for which a tab waits for the holder's reply, and after which it replaces a silent holder, in milliseconds. */
const HOLDER_REPLY = 200;
const HOLDER_SILENCE = 4000;

const CONNECTION_LOST = "the connection to the agent was lost";
const TAKEN_OVER = "the tab that received them was hidden or closed";

/**
 * What the holder tells all tabs. If several tabs hold a stream, the one with the lowest `tab` keeps it.
 * `openedAt` is set once the agent has responded. The last report says why the stream has `ended`.
 * @typedef {{tab: string, openedAt?: number, ended?: string, events?: {kind: string, text: string}[]}} Report
 */

class Stream {
  /** The number of messages that this tab has seen, and of the times that it may have missed some. */
  messages = 0;
  interruptions = 0;

  #channel = new BroadcastChannel(`gossip events ${location.pathname}`);
  #tab = `${Date.now()} ${Math.random()}`;
  /**
   * The latest report of the holder, and its time.
   * @type {Report | undefined}
   */
  #holder;
  #heardAt = 0;
  /**
   * Closes the stream, while this tab holds it.
   * @type {AbortController | undefined}
   */
  #controller;
  /**
   * Why this tab could not open the stream.
   * @type {Failure | undefined}
   */
  #failure;
  /**
   * Since when events are being missed, and why.
   * @type {{since: number, cause: string} | undefined}
   */
  #gap;

  /** Follows the stream while the page can be seen, and holds it if no other tab does. */
  async run() {
    this.#channel.onmessage = ({ data }) => (data === "who" ? this.#reply() : this.#receive(data));
    document.addEventListener("visibilitychange", () => document.hidden && this.#leave());

    for (;;) {
      await visible();
      this.#channel.postMessage("who");
      await pause(HOLDER_REPLY);
      if (!this.#isHeld() && !document.hidden && !this.isRefused()) await this.#hold();
      await pause(STREAM_RETRY);
    }
  }

  isOpen() {
    return !!this.#holder?.openedAt;
  }

  isRefused() {
    return this.#failure === READ_ONLY;
  }

  /** @returns {Freshness} */
  freshness() {
    return this.isOpen() ? CURRENT : interrupted(this.#gap?.since, this.#failure);
  }

  /**
   * Replaces a connection to the agent's previous run. If the machine has crashed, nothing else would close it.
   * @param {number} time when that run was last seen
   */
  reopenIfOlder(time) {
    this.#failure = undefined;
    if ((this.#holder?.openedAt ?? Infinity) <= time) this.#release(CONNECTION_LOST);
  }

  #isHeld() {
    return !!this.#controller || (!!this.#holder && Date.now() - this.#heardAt < HOLDER_SILENCE);
  }

  /** Reads the stream until it ends, this tab is hidden, or another tab takes over. */
  async #hold() {
    this.#forgetHolder(TAKEN_OVER);
    this.#controller = new AbortController();
    const { signal } = this.#controller;
    this.#announce({});
    try {
      const { body } = await request("v1/events", signal);
      const openedAt = Date.now();
      for await (const lines of linesOf(/** @type {ReadableStream} */ (body))) {
        if (signal.aborted) return;
        const events = lines.map((line) => JSON.parse(line)).filter(({ event }) => event !== "start");
        this.#announce({ openedAt, events: events.map((event) => ({ kind: event.event, text: described(event) })) });
      }
    } catch (error) {
      if (error instanceof Failure) this.#failure = error;
    }
    this.#release(CONNECTION_LOST);
  }

  #reply() {
    if (this.#controller) this.#channel.postMessage(this.#holder);
  }

  /** @param {Omit<Report, "tab">} fields */
  #announce(fields) {
    const report = { tab: this.#tab, ...fields };
    this.#channel.postMessage(report);
    this.#receive(report);
  }

  /**
   * Closes the stream, if this tab holds it.
   * @param {string} cause
   */
  #release(cause) {
    if (!this.#controller) return;
    this.#controller.abort();
    this.#controller = undefined;
    this.#announce({ ended: cause });
  }

  #leave() {
    this.#forgetHolder("this tab was hidden");
    this.#release(TAKEN_OVER);
  }

  /** @param {Report} report */
  #receive({ events = [], ended, ...report }) {
    const holder = this.#holder;
    if (document.hidden) return;
    if (ended) return holder?.tab === report.tab ? this.#forgetHolder(ended) : undefined;
    if (holder && holder.tab !== report.tab) {
      if (this.#isHeld() && holder.tab < report.tab) return this.#reply();
      this.#release(TAKEN_OVER);
      this.#forgetHolder(TAKEN_OVER);
    }

    const opens = !this.isOpen() && report.openedAt;
    this.#holder = report;
    this.#heardAt = Date.now();
    if (opens) {
      if (this.#gap) log.addGap(this.#gap.since, this.#gap.cause);
      this.#gap = this.#failure = undefined;
      isMemberListOld = true;
      changed(this);
    }

    for (const event of events) {
      if (event.kind === "message") this.messages += 1;
      if (event.kind === "lagged") this.interruptions += 1;
      if (event.kind === "member" || event.kind === "lagged") isMemberListOld = true;
      log.add(event);
    }
  }

  /**
   * Records that events are missed from now on.
   * @param {string} cause
   */
  #forgetHolder(cause) {
    if (this.isOpen()) {
      this.#gap = { since: this.#holder?.tab === this.#tab ? Date.now() : this.#heardAt, cause };
      this.interruptions += 1;
    }
    this.#holder = undefined;
    changed(this);
  }
}

const stream = new Stream();

/**
 * Yields the complete lines of each chunk.
 * @param {ReadableStream} body
 */
async function* linesOf(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    if (lines.length) yield lines;
  }
}
