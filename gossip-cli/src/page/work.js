// The work of the cluster: tasks, workers and their trust, locks, and open votes.

/** Maximum number of tasks that are listed. */
const TASKS = 50;

/** Reads and shows tasks and workers. */
async function sampleTasks() {
  if (readOnly) return;
  const [{ tasks, more }, { workers }] = await Promise.all([
    ask("/v1/tasks", { all: "true", limit: String(TASKS) }),
    ask("/v1/tasks/workers"),
  ]);
  const { submitted = 0, done = 0, waiting = 0, running = 0 } = state.info?.tasks ?? {};
  const here = `Here: ${submitted} submitted, ${done} done, ${waiting} waiting, ${running} running.`;
  fill("tasks", tasks.map(taskRow), more ? `${here} ${more} more are not listed.` : here);
  workers.sort((/** @type {any} */ a, /** @type {any} */ b) => a.trust - b.trust || order(a.name, b.name));
  const slots = workers.reduce((/** @type {number} */ sum, /** @type {any} */ worker) => sum + worker.slots, 0);
  fill("workers", workers.slice(0, ROWS).map(workerRow), `${count(workers.length, "worker")} with ${count(slots, "slot")}, the least trusted first.`);
}

/** Reads and shows locks and open votes. Without a majority these answers may take long, so they have their own turn. */
async function sampleCommittee() {
  if (readOnly) return;
  const { mode, members, spare } = await ask("/v1/committee");
  if (mode === "none") return;
  const margin = mode === "normal" ? `${spare} more may fail` : "it has no majority, so this may be out of date";
  const note = `The committee has ${count(members.filter((/** @type {any} */ it) => it.seat).length, "seat")}; ${margin}.`;
  setText("locks-note", note);
  const [{ locks }, { decisions }] = await Promise.all([ask("/v1/committee/locks"), ask("/v1/committee/decisions")]);
  fill("locks", locks.slice(0, ROWS).map(lockRow), note, true);
  const open = decisions.filter((/** @type {any} */ it) => it.outcome === "open");
  fill("votes", open.slice(0, ROWS).map(voteRow), `${open.length} open, ${decisions.length - open.length} closed.`, true);
}

/**
 * Replaces the rows and the note of a section. It appears with its first row, and then stays.
 * @param {string} id
 * @param {HTMLElement[]} rows
 * @param {string} note
 * @param {boolean} [always] whether it appears without rows, too
 */
function fill(id, rows, note, always = false) {
  if (rows.length || always) the(id).hidden = false;
  the(`${id}-rows`).replaceChildren(...rows);
  the(`${id}-rows`).parentElement.hidden = !rows.length;
  setText(`${id}-note`, note);
}

/** @param {any} task */
function taskRow(task) {
  const seconds = Math.round(task.age_ms / 1000);
  const row = make(
    "tr",
    "",
    make("th", "", shown([task.can, ...(task.skills ?? [])].join(", "), 40)),
    make("td", `state ${task.state}`, task.try > 1 ? `${task.state}, try ${task.try}` : task.state),
    make("td", "", shown(task.worker, 40)),
    make("td", "number", seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`),
    make("td", "wide", shown(task.why ?? task.progress ?? (task.verdict ? `rated ${task.verdict}` : ""), 80)),
  );
  row.title = task.task;
  return row;
}

/** @param {any} worker */
function workerRow(worker) {
  const notes = [worker.avoided && "avoided", worker.hot && "too hot for tasks", worker.rests_ms > 0 && "rests after failures"];
  return make(
    "tr",
    "",
    make("th", "", shown(worker.name, 40)),
    make("td", "", ...worker.can.map((/** @type {string} */ skill) => make("span", "tag", shown(skill, 40)))),
    make("td", "number", String(worker.slots)),
    make("td", "status", bar([[worker.trust, worker.avoided ? "no" : "yes"]]), worker.trust.toFixed(2)),
    make("td", "wide", notes.filter(Boolean).join(", ")),
  );
}

/** @param {any} lock */
function lockRow(lock) {
  const waiting = lock.waiting.map((/** @type {any} */ it) => it.member).join(", ");
  return make(
    "tr",
    "",
    make("th", "", shown(lock.name, 40), lock.role ? " (role)" : ""),
    make("td", "", shown(lock.holder, 40)),
    make("td", "number", String(lock.token)),
    make("td", "", shown(waiting, 80) || "–"),
  );
}

/** @param {any} decision */
function voteRow({ id, text, needed, votes }) {
  const of = (/** @type {string | null} */ vote) => votes.filter((/** @type {any} */ it) => it.vote === vote);
  const [yes, no] = [of("yes").length, of("no").length];
  return make(
    "tr",
    "",
    make("td", "number", String(id)),
    make("th", "", shown(text)),
    make("td", "status", bar([[yes / votes.length, "yes"], [no / votes.length, "no"]]), `${yes} of ${needed} yes, ${no} no`),
    make("td", "wide", shown(of(null).map((/** @type {any} */ it) => it.member).join(", "), 80)),
  );
}

/**
 * Draws shares side by side. The text beside the bar says the same.
 * @param {[number, string][]} parts each share from 0 to 1, and its class
 */
function bar(parts) {
  const pieces = parts.map(([share, kind]) => {
    const piece = make("i", kind);
    piece.style.width = `${share * 100}%`;
    return piece;
  });
  return make("span", "bar", ...pieces);
}
