// Decides what the page may show. Each section is drawn from sources, and is only as current as the worst of them.

/** Time between two readings of a source, in milliseconds. */
const SAMPLE = 2000;
/** Age at which a reading is stale even though no request has failed, in milliseconds. */
const MAX_AGE = 3 * SAMPLE;

/**
 * How far the content of a section can be trusted. `loading` and `unavailable` sections show no content.
 * @typedef {{state: "current" | "stale" | "loading" | "unavailable", reason: string}} Freshness
 */

/**
 * Anything that a section is drawn from.
 * @typedef {{freshness: () => Freshness}} Input
 */

/** @type {Freshness} */
const CURRENT = { state: "current", reason: "" };
const WORST_FIRST = ["unavailable", "loading", "stale", "current"];

/**
 * Returns the freshness of an input that is not current.
 * @param {number | undefined} since when it was last current, if ever
 * @param {Failure | undefined} failure
 * @returns {Freshness}
 */
function interrupted(since, failure) {
  const cause = failure && `${failure.message}.`;
  if (since && failure !== READ_ONLY)
    return { state: "stale", reason: `Stale since ${clock(since)}. ${cause ?? "Updating …"}` };
  return cause ? { state: "unavailable", reason: cause } : { state: "loading", reason: "Loading …" };
}

/**
 * A value that is read from the agent repeatedly. If the value has a `doubt`, that is the reason why it may be stale.
 * @template T
 */
class Source {
  /** @type {Source<any>[]} */
  static all = [];

  /** The latest reading. Sections that depend on it are not drawn before the first one. */
  value = /** @type {T} */ (undefined);
  /** @type {Failure | undefined} */
  failure;
  readAt = 0;
  #read;
  #wakeup = Promise.withResolvers();

  /** @param {(signal: AbortSignal) => Promise<T>} read */
  constructor(read) {
    this.#read = read;
    Source.all.push(this);
  }

  /** Keeps the value up to date while the page can be seen. */
  async run() {
    for (;;) {
      await visible();
      this.#wakeup = Promise.withResolvers();
      try {
        this.value = await supervised(this.#read, (reason) => (this.failure = reason));
        this.readAt = Date.now();
        this.failure = undefined;
      } catch (error) {
        this.failure = failureOf(error);
      }
      changed(this);

      // The agent counts refused requests, and the read-only port would refuse every further one.
      const timers = this.failure === READ_ONLY ? [] : [pause(SAMPLE)];
      await Promise.race([this.#wakeup.promise, ...timers]);
    }
  }

  /** Reads the value again without waiting for its turn. */
  refresh() {
    this.#wakeup.resolve(undefined);
  }

  /** @returns {Freshness} */
  freshness() {
    const { failure, value } = this;
    if (!value || failure || Date.now() - this.readAt > MAX_AGE) return interrupted(this.readAt, failure);
    const { doubt } = /** @type {{doubt?: string}} */ (value);
    return doubt ? { state: "stale", reason: `May be stale: ${doubt}.` } : CURRENT;
  }
}

/**
 * Turns a bug in this script into a visible failure, so that it is neither hidden nor blamed on the agent.
 * @param {unknown} error
 */
function failureOf(error) {
  if (error instanceof Failure) return error;
  reportError(error);
  return new Failure(
    "refused",
    `This page has failed (${shown(error)})`,
    "If the agent was upgraded, reload the page.",
  );
}

/** @type {{element: HTMLElement, inputs: Input[], content: () => Content[], isOutdated: boolean, bug?: Failure}[]} */
const sections = [];

/**
 * Declares how a section of the document is drawn. It has one element for its freshness and one for its content.
 * @param {string} id
 * @param {Input[]} inputs
 * @param {() => Content[]} content called only if all inputs have a value
 */
function section(id, inputs, content) {
  sections.push({ element: the(id), inputs, content, isOutdated: true });
}

let isDrawScheduled = false;

/**
 * Schedules the sections that depend on an input, or else all of them, to be drawn again.
 * @param {Input} [input]
 */
function changed(input) {
  for (const section of sections) section.isOutdated ||= !input || section.inputs.includes(input);
  if (isDrawScheduled) return;
  isDrawScheduled = true;
  requestAnimationFrame(() => {
    isDrawScheduled = false;
    drawPage();
  });
}

/** Updates the freshness of each section, and its content if that has changed. */
function drawSections() {
  for (const section of sections) {
    const all = section.inputs.map((input) => input.freshness());
    let [{ state, reason }] = all.sort((a, b) => WORST_FIRST.indexOf(a.state) - WORST_FIRST.indexOf(b.state));
    const [freshness, content] = section.element.querySelectorAll(":scope > :is(.freshness, .content)");

    if (state === "loading" || state === "unavailable") {
      render(content);
      section.isOutdated = true;
    } else if (section.isOutdated) {
      section.isOutdated = false;
      try {
        render(content, ...section.content());
        section.bug = undefined;
      } catch (error) {
        render(content);
        section.bug = failureOf(error);
      }
    }
    if (section.bug) [state, reason] = ["unavailable", `${section.bug.message}.`];
    section.element.dataset.state = state;
    render(freshness, reason);
  }
}
