// The work of the cluster: tasks, workers and their trust, locks, and open votes.

/** Maximum number of tasks that are listed. */
const TASKS = 50;

/** Reads and shows tasks and workers. */
async function sampleTasks() {
  if (readOnly) return;
  const [info, { tasks, more, counts, skills }, { workers }] = await Promise.all([
    ask("/v1/info"),
    ask("/v1/tasks", { all: "true", limit: String(TASKS) }),
    ask("/v1/tasks/workers"),
  ]);
  fill("skills", skills.map(skillRow), "This agent's tasks by type, including finished tasks that it still retains.");
  const taskRows = tasks.map((/** @type {any} */ task) => taskRow(task, info.name));
  const selected = selectedTask();
  const rest = more ? `; ${more} not listed: gossip tasks --can SKILL shows more, and why they failed` : "";
  fill("tasks", taskRows, `${tasksInWords(counts)}${rest}.`);
  // A new row replaces the old one, and must keep the selection of an id that is about to be copied.
  const cell = taskRows.find((/** @type {any} */ row) => row.firstChild.textContent === selected)?.firstChild;
  if (cell) getSelection()?.selectAllChildren(cell);

  for (const worker of workers) worker.busy = busySlots(worker);
  workers.sort((/** @type {any} */ a, /** @type {any} */ b) => a.trust - b.trust || order(a.name, b.name));
  fill("workers", workers.slice(0, ROWS).map(workerRow), `${workersInWords(workers)}. Sorted by trust, lowest first.`);
}

/** Returns the text that is selected in the table of tasks. */
function selectedTask() {
  const selection = getSelection();
  return the("tasks-rows").contains(selection?.anchorNode) ? String(selection).trim() : undefined;
}

/** @param {{waiting: number, running: number, copies: number, ended: number}} counts */
function tasksInWords({ waiting, running, copies, ended }) {
  return `${waiting} waiting, ${running} running, ${copies} kept for other members, ${ended} ended`;
}

/**
 * Counts the busy slots of a worker. Without its answer, an agent knows only the runs of its own tasks there.
 * @param {any} worker
 */
function busySlots(worker) {
  const slots = Math.min(worker.busy ?? worker.running, worker.slots);
  return { slots, isExact: worker.busy !== null || slots === worker.slots };
}

/** @param {any[]} workers */
function workersInWords(workers) {
  const slots = workers.reduce((sum, worker) => sum + worker.slots, 0);
  const busy = workers.reduce((sum, worker) => sum + worker.busy.slots, 0);
  const all = `${count(workers.length, "worker")} with ${count(slots, "slot")}`;
  if (workers.every((worker) => worker.busy.isExact)) return `${all}, ${busy} busy`;
  return `${all}, ${busy}+ busy (+: may also be running other members' tasks)`;
}

/** Reads and shows locks and open votes. Without a majority these answers may take long, so they have their own turn. */
async function sampleCommittee() {
  if (readOnly) return;
  const committee = await ask("/v1/committee");
  if (committee.mode === "none") return setText("committee", "");
  setText("committee", committeeInWords(committee));
  noteSeats(committee);

  // After a failure the earlier rows stay, with the warning.
  const unconfirmed = () => ({ stale: true });
  const [held, proposed] = await Promise.all([
    ask("/v1/committee/locks", { local: "true" }).catch(unconfirmed),
    ask("/v1/committee/decisions", { local: "true" }).catch(unconfirmed),
  ]);
  const warning = (/** @type {any} */ answer) =>
    answer.stale ? " This list may be stale, because no quorum has confirmed it." : "";
  const rowsOf = (/** @type {string} */ id) => [...the(`${id}-rows`).children];
  const taken = held.locks ? `${held.locks.filter((/** @type {any} */ it) => it.holder).length} held.` : "";
  fill("locks", held.locks?.slice(0, ROWS).map(lockRow) ?? rowsOf("locks"), taken + warning(held), true);
  const open = proposed.decisions?.filter((/** @type {any} */ it) => it.outcome === "open");
  const numbers = open ? `${open.length} open, ${proposed.decisions.length - open.length} closed.` : "";
  fill("votes", open?.slice(0, ROWS).map(voteRow) ?? rowsOf("votes"), numbers + warning(proposed), true);
}

/** The names of the seats in the last answer. */
let lastSeats = "";

/**
 * Adds an event if the seats have changed.
 * @param {{members: {name: string, seat: boolean}[]}} committee
 */
function noteSeats({ members }) {
  const names = members.filter(({ seat }) => seat).map(({ name }) => shown(name, 40));
  const seats = names.sort(order).join(", ");
  if (lastSeats && seats !== lastSeats) addEvent("seats", `${seats}; before: ${lastSeats}`);
  lastSeats = seats;
}

/** @param {{members: {name: string, seat: boolean, live: boolean}[], spare: number | null, halted: boolean}} committee */
function committeeInWords({ members, spare, halted }) {
  const seats = members.filter(({ seat }) => seat).sort((a, b) => Number(a.live) - Number(b.live) || order(a.name, b.name));
  const names = seats.map((seat) => `${shown(seat.name, 40)}${seat.live ? "" : " (unavailable)"}`);
  const margin = spare === null ? "this agent cannot reach a quorum" : `${spare} more may fail`;
  return `The committee has ${count(seats.length, "seat")}: ${names.join(", ")}; ${halted ? "halted by a second committee" : margin}`;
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
  setRows(`${id}-rows`, rows);
  the(`${id}-rows`).parentElement.hidden = !rows.length;
  setText(`${id}-note`, note);
}

/**
 * @param {any} task
 * @param {string} me the name of this agent
 */
function taskRow(task, me) {
  // Only the owner knows whether an unfinished task has started.
  const isCopy = ["waiting", "running"].includes(task.state) && task.owner && task.owner !== me;
  const status = isCopy ? "copy" : task.state;
  const note = isCopy ? `replica for ${task.owner}` : (task.why ?? task.progress ?? (task.verdict ? `rated ${task.verdict}` : ""));
  return make(
    "tr",
    "",
    make("th", "task-id", shown(task.task)),
    make("td", "", shown([task.can, ...(task.skills ?? [])].join(", "), 40)),
    make("td", `plain state ${status}`, task.try > 1 ? `${status}, attempt ${task.try}` : status),
    make("td", "", shown(task.worker, 40)),
    make("td", "number", ageInWords(task.age_ms)),
    make("td", "plain", prose(note, 200)),
  );
}

/** @param {number} ms */
function ageInWords(ms) {
  const seconds = Math.round(ms / 1000);
  return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
}

/** @param {any} row */
function skillRow(row) {
  return make(
    "tr",
    "",
    make("th", "", shown(row.skill, 40)),
    ...[row.due, row.delayed, row.running].map((tasks) => make("td", "number", String(tasks))),
    make("td", row.failed ? "number state failed" : "number", String(row.failed)),
    make("td", "number", String(row.done)),
    make("td", "number", row.oldest_wait_ms === null ? "–" : ageInWords(row.oldest_wait_ms)),
  );
}

/** @param {any} worker */
function workerRow(worker) {
  const notes = [worker.avoided && "avoided", worker.hot && "overloaded"];
  return make(
    "tr",
    "",
    make("th", "", shown(worker.name, 40)),
    make("td", "plain", ...worker.can.map((/** @type {string} */ skill) => make("span", "tag", shown(skill, 40)))),
    make("td", "number", String(worker.slots)),
    make("td", "number", `${worker.busy.slots}${worker.busy.isExact ? "" : "+"}`),
    make("td", "status", bar([[worker.trust, worker.avoided ? "no" : "yes"]]), worker.trust.toFixed(2)),
    make("td", "plain", notes.filter(Boolean).join(", ")),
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
  const yes = of("yes").length;
  const no = of("no").length;
  const tally = make("span", "word", `${yes} of ${needed} yes, ${no} no`);
  return make(
    "tr",
    "",
    make("td", "number", String(id)),
    make("th", "", prose(text)),
    make("td", "plain", bar([[yes / votes.length, "yes"], [no / votes.length, "no"]]), tally),
    make("td", "", shown(of(null).map((/** @type {any} */ it) => it.member).join(", "), 80)),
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
