// Requests to the agent that sent this page, and the reasons why they fail. All of them only read.

/** Time after which the page checks why a request is still waiting, in milliseconds. */
const OVERDUE = 5000;
/** Time for which the agent may leave that check unanswered, in milliseconds. */
const PROBE_TIMEOUT = 10_000;
/** Time after which a request is repeated although the agent is running, in milliseconds. */
const REQUEST_TIMEOUT = 120_000;

/** The reason why there is no response. Its message is short, and its advice is shown only in the headline. */
class Failure extends Error {
  /**
   * @param {"unreachable" | "waiting" | "token" | "read-only" | "refused"} kind
   * @param {string} message
   * @param {string} [advice]
   */
  constructor(kind, message, advice = "") {
    super(message);
    this.kind = kind;
    this.advice = advice;
  }
}

const UNREACHABLE = new Failure(
  "unreachable",
  "The agent cannot be reached",
  "It has stopped, or the network or tunnel to it is down. The page keeps trying.",
);
const SILENT = new Failure(
  "unreachable",
  "The agent is not responding",
  "It is paused or overloaded, or the network to it is slow or down. The page keeps trying.",
);
const WAITING = new Failure(
  "waiting",
  "The agent is running, but a request is still waiting",
  "The connection or the agent is slow, or the browser is waiting for you to sign in.",
);
const WRONG_TOKEN = new Failure(
  "token",
  "The agent rejects this browser's token",
  "Sign in with the current token as the password. If the agent generated it, `gossip info` shows its file.",
);
const READ_ONLY = new Failure("read-only", "Not available on this port, which is read-only");

/** Set once the token was rejected. Requests then wait for the user, because the agent counts each one as refused. */
let isSignedOut = false;

/**
 * Returns the URL of a route. It is relative to the page, which a proxy may serve below a path.
 * @param {string} route
 */
function urlOf(route) {
  // `location.href` may contain the token, and `fetch` rejects such a URL.
  return new URL(route, location.origin + location.pathname);
}

/**
 * Sends a request, and returns the response if it is a success. Throws a `Failure` otherwise.
 * @param {string} route
 * @param {AbortSignal} signal
 */
async function request(route, signal) {
  if (isSignedOut) throw WRONG_TOKEN;
  // With the cache, a browser makes tabs that request the same URL wait for each other. The header makes the agent
  // reject an outdated token without a challenge, which the browser would keep from this script behind a dialog.
  const headers = { "X-Requested-With": "fetch" };
  const response = await fetch(urlOf(route), { signal, headers, cache: "no-store" }).catch(() => {
    throw signal.reason ?? UNREACHABLE;
  });
  if (response.ok) return response;

  if (response.status === 401) {
    isSignedOut = true;
    throw WRONG_TOKEN;
  }
  const { error, hint } = (await response.json().catch(() => undefined)) ?? {};
  if (typeof error !== "string") {
    throw new Failure("refused", `A proxy responds with status ${response.status}`, "Its log may say why.");
  }
  if (response.status === 403 && error.startsWith("this port only serves")) throw READ_ONLY;
  throw new Failure("refused", `The agent reports: ${shown(error)}`, hint);
}

/**
 * Requests a JSON document. Throws a `Failure` if there is none.
 * @param {string} route
 * @param {AbortSignal} signal
 * @returns {Promise<any>}
 */
async function ask(route, signal) {
  const response = await request(route, signal);
  return response.json().catch((error) => {
    if (error instanceof SyntaxError) throw new Failure("refused", "The response is not from a gossip agent");
    throw signal.reason ?? UNREACHABLE;
  });
}

/**
 * Runs requests, and aborts them if the agent is silent. A timeout alone does not show that, because a request also
 * waits for a sign-in dialog, a slow link or a quorum. The liveness probe needs no token and no quorum.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} work
 * @param {(reason: Failure) => void} onOverdue called while the agent is running, but the work is not done
 */
async function supervised(work, onOverdue) {
  const controller = new AbortController();
  const deadline = Date.now() + REQUEST_TIMEOUT;
  const check = async () => {
    const options = /** @type {const} */ ({ credentials: "omit", cache: "no-store" });
    const probe = fetch(urlOf("livez"), { ...options, signal: AbortSignal.timeout(PROBE_TIMEOUT) });
    // A proxy that has its own sign-in rejects the probe, which says nothing about the agent.
    const isRunning = await probe.then(
      ({ status }) => status < 500,
      () => false,
    );
    if (controller.signal.aborted) return;
    if (!isRunning) controller.abort(SILENT);
    else if (Date.now() > deadline) controller.abort(WAITING);
    else onOverdue(WAITING);
  };
  const timer = setInterval(check, OVERDUE);
  try {
    return await work(controller.signal);
  } finally {
    clearInterval(timer);
    controller.abort();
  }
}

/**
 * Waits.
 * @param {number} ms
 * @returns {Promise<void>}
 */
function pause(ms) {
  return new Promise((done) => setTimeout(done, ms));
}

/** Waits until the page can be seen. A page in the background requests nothing. */
async function visible() {
  while (document.hidden)
    await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
}
