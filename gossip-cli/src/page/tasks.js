// This agent's tasks, their counts by skill, and the cluster's workers.

/** Maximum number of tasks that are listed from each group: running, unsuccessful, and the rest. */
const TASKS_PER_GROUP = 25;
const UNSUCCESSFUL = ["failed", "lost", "expired"];

/** @type {Source<{listed: any[], counts: any, copies: number, skills: any[]}>} */
const tasks = new Source(async (signal) => {
  const list = (/** @type {string[]} */ ...states) =>
    ask(`v1/tasks?limit=${TASKS_PER_GROUP}${states.map((state) => `&state=${state}`).join("")}`, signal);
  const { tasks: first, more, counts, skills } = await list();
  const copies = (await ask("v1/tasks?all=true&limit=0", signal)).counts.copies;

  // A backlog fills the first page, and would hide the tasks that need attention.
  const others = more ? await Promise.all([list("running"), list(...UNSUCCESSFUL)]) : [];
  const byId = new Map([...first, ...others.flatMap(({ tasks }) => tasks)].map((task) => [task.task, task]));
  const rank = (/** @type {any} */ { state }) => (state === "running" ? 0 : UNSUCCESSFUL.includes(state) ? 1 : 2);
  return { listed: [...byId.values()].sort((a, b) => rank(a) - rank(b)), counts, copies, skills };
});

/** @type {Column<any>[]} */
const TASK_COLUMNS = [
  { title: "Task", kind: "task-id", cell: ({ task }) => shown(task) },
  { title: "Skill", cell: ({ can, skills = [] }) => shown([can, ...skills].join(", ")) },
  {
    title: "State",
    kind: "plain",
    cell: (task) =>
      make("span", `state ${task.state}`, task.try > 1 ? `${task.state}, attempt ${task.try}` : task.state),
  },
  { title: "Worker", cell: (task) => (namesWorker(task) ? shown(task.worker) : "–") },
  { title: "Age", kind: "number", cell: ({ age_ms }) => duration(age_ms) },
  {
    title: "Note",
    kind: "plain",
    cell: ({ why, progress, verdict }) => prose(why ?? progress ?? (verdict && `rated ${verdict}`), 200),
  },
];

/**
 * Whether the field `worker` names a worker. Otherwise it names the member that ended the task.
 * @param {any} task
 */
function namesWorker(task) {
  return task.try > 0 && ["running", "done", "failed", "lost"].includes(task.state);
}

section("tasks", [tasks], () => {
  const { listed, counts, copies } = tasks.value;
  const { waiting, running, ended } = counts;
  const kept = copies
    ? ` It also keeps ${count(copies, "unfinished task")} for other members: \`gossip tasks --all\`.`
    : "";
  const layout = {
    label: "Tasks",
    columns: TASK_COLUMNS,
    key: (/** @type {any} */ { task }) => task,
    empty: "",
    advice: "`gossip tasks` lists more.",
  };
  return [
    note(
      "summary",
      ...withCommands(`This agent's tasks: ${waiting} waiting, ${running} running, ${ended} ended.${kept}`),
    ),
    ...table(layout, listed, waiting + running + ended),
  ];
});

/** @type {Column<any>[]} */
const SKILL_COLUMNS = [
  { title: "Skill", cell: ({ skill }) => shown(skill) },
  { title: "Due", kind: "number", cell: ({ due }) => String(due) },
  { title: "Delayed", kind: "number", cell: ({ delayed }) => String(delayed) },
  { title: "Running", kind: "number", cell: ({ running }) => String(running) },
  { title: "Failed", kind: "number", cell: ({ failed }) => make("span", failed ? "state failed" : "", String(failed)) },
  { title: "Done", kind: "number", cell: ({ done }) => String(done) },
  { title: "Oldest wait", kind: "number", cell: ({ oldest_wait_ms: ms }) => (ms === null ? "–" : duration(ms)) },
];

section("skills", [tasks], () => {
  const { skills } = tasks.value;
  return [
    skills.length > 0 && note("summary", "This agent's tasks by type, including finished tasks that it still retains."),
    ...table(
      { label: "Skills", columns: SKILL_COLUMNS, key: ({ skill }) => skill, empty: "This agent has no tasks." },
      skills,
    ),
  ];
});

/** @type {Source<any[]>} */
const workers = new Source(async (signal) => (await ask("v1/tasks/workers", signal)).workers);

/** @type {Column<any>[]} */
const WORKER_COLUMNS = [
  { title: "Name", cell: ({ name }) => shown(name) },
  {
    title: "Skills",
    kind: "plain",
    cell: ({ can }) => can.map((/** @type {string} */ it) => keyed(it, make("span", "tag", shown(it)))),
  },
  { title: "Slots", kind: "number", cell: ({ slots }) => String(slots) },
  { title: "Busy", kind: "number", cell: (worker) => busyInWords([worker]) },
  {
    title: "Trust",
    kind: "status",
    cell: ({ trust, avoided }) => [bar([[trust, avoided ? "no" : "yes"]]), trust.toFixed(2)],
  },
  {
    title: "Note",
    kind: "plain",
    cell: ({ avoided, hot }) => [avoided && "avoided", hot && "overloaded"].filter(Boolean).join(", "),
  },
];

/**
 * Counts busy slots. Without a worker's response, an agent knows only the runs of its own tasks there.
 * @param {any[]} some workers
 */
function busyInWords(some) {
  const busy = some.reduce((sum, worker) => sum + Math.min(worker.busy ?? worker.running, worker.slots), 0);
  const isExact = some.every((worker) => worker.busy !== null || worker.running >= worker.slots);
  return isExact ? String(busy) : `${busy}+`;
}

section("workers", [workers], () => {
  const sorted = workers.value.toSorted((a, b) => a.trust - b.trust || order(a.name, b.name));
  const slots = sorted.reduce((sum, worker) => sum + worker.slots, 0);
  const busy = busyInWords(sorted);
  const remark = busy.endsWith("+") ? " (+: may also be running other members' tasks)" : "";
  const summary = `${count(sorted.length, "worker")} with ${count(slots, "slot")}, ${busy} busy${remark}.`;
  const layout = {
    label: "Workers",
    columns: WORKER_COLUMNS,
    key: (/** @type {any} */ { id }) => id,
    empty: "This agent knows of no workers.",
    advice: "`gossip workers` lists all.",
  };
  return [sorted.length > 0 && note("summary", summary, " Sorted by trust, lowest first."), ...table(layout, sorted)];
});
