// The committee, its locks and its open votes.

const NO_COMMITTEE = "This agent knows of no committee.";

/** @type {Source<any>} */
const committee = new Source(async (signal) => {
  const answer = await ask("v1/committee", signal);
  const [before, now] = [committee.value, answer].map((it) =>
    seatsOf(it)
      .map(({ name }) => shown(name))
      .join(", "),
  );
  if (before && now !== before) log.add({ kind: "seats", text: `${now || "none"}; before: ${before}` });
  if (answer.mode !== committee.value?.mode) for (const list of [locks, votes]) list.refresh();
  return answer;
});

/**
 * @param {any} answer
 * @returns {{name: string, live: boolean}[]}
 */
function seatsOf(answer) {
  /** @type {any[]} */
  const members = answer?.members ?? [];
  return members.filter(({ seat }) => seat).sort((a, b) => order(a.name, b.name));
}

section("committee", [committee], () => {
  const { mode, spare, halted } = committee.value;
  if (mode === "none") return [note("empty", NO_COMMITTEE)];

  const seats = seatsOf(committee.value).sort((a, b) => Number(a.live) - Number(b.live));
  const names = seats.map(({ name, live }) => `${shown(name)}${live ? "" : " (unavailable)"}`);
  const margin = spare === null ? "this agent cannot reach a quorum" : `${spare} more may fail`;
  return [
    note(
      "summary",
      `${count(seats.length, "seat")}: ${names.join(", ")}; ${halted ? "halted by a second committee" : margin}`,
    ),
  ];
});

/**
 * Returns the source of one of the committee's lists. Each has its own, because it may take long without a quorum.
 * @param {"locks" | "decisions"} name
 * @returns {Source<{items?: any[], doubt?: string}>}
 */
function committeeList(name) {
  return new Source(async (signal) => {
    const { mode } = await ask("v1/committee", signal);
    if (mode === "none") return {};
    const answer = await ask(`v1/committee/${name}?local=true`, signal);
    return { items: answer[name], doubt: answer.stale ? "no quorum has confirmed this list" : undefined };
  });
}

const locks = committeeList("locks");
const votes = committeeList("decisions");

/** @param {{member: string}[]} claims */
function namesOf(claims) {
  return shown(claims.map(({ member }) => member).join(", ")) || "–";
}

/** @type {Column<any>[]} */
const LOCK_COLUMNS = [
  { title: "Name", cell: ({ name, role }) => [shown(name), role && " (role)"] },
  { title: "Holder", cell: ({ holder }) => shown(holder) || "–" },
  { title: "Fencing token", kind: "number", cell: ({ token }) => String(token) },
  { title: "Waiting", cell: ({ waiting }) => waitersInWords(waiting) },
];

/** Maximum number of waiters that are named for each lock. */
const WAITERS = 5;

/** @param {{member: string}[]} waiting */
function waitersInWords(waiting) {
  return namesOf(waiting.slice(0, WAITERS)) + (waiting.length > WAITERS ? ` and ${waiting.length - WAITERS} more` : "");
}

section("locks", [locks], () => {
  const { items } = locks.value;
  if (!items) return [note("empty", NO_COMMITTEE)];

  const layout = {
    label: "Locks",
    columns: LOCK_COLUMNS,
    key: (/** @type {any} */ { name, role }) => `${role} ${name}`,
    empty: "",
    advice: "`gossip locks` lists all.",
  };
  return [note("summary", `${items.filter(({ holder }) => holder).length} held.`), ...table(layout, items)];
});

/** @type {Column<any>[]} */
const VOTE_COLUMNS = [
  { title: "Proposal", cell: ({ id, text }) => `${id}: ${prose(text, 200)}` },
  { title: "Votes", kind: "plain", cell: tallyOf },
  { title: "Not voted", cell: ({ votes }) => namesOf(votes.filter((/** @type {any} */ { vote }) => !vote)) },
];

/** @param {{needed: number, votes: {vote: string | null}[]}} decision */
function tallyOf({ needed, votes }) {
  const [yes, no] = ["yes", "no"].map((choice) => votes.filter(({ vote }) => vote === choice).length);
  return [
    bar([
      [yes / votes.length, "yes"],
      [no / votes.length, "no"],
    ]),
    make("span", "word", `${yes} of ${needed} yes, ${no} no`),
  ];
}

section("votes", [votes], () => {
  const { items } = votes.value;
  if (!items) return [note("empty", NO_COMMITTEE)];

  const open = items.filter(({ outcome }) => outcome === "open");
  const layout = {
    label: "Open votes",
    columns: VOTE_COLUMNS,
    key: (/** @type {any} */ { id }) => String(id),
    empty: "",
    advice: "`gossip decisions` lists all.",
  };
  return [note("summary", `${open.length} open, ${items.length - open.length} closed.`), ...table(layout, open)];
});
