// Requests to the agent that sent this page. All of them only read.

/** Whether this is the read-only port, which shows neither events nor keys. */
let readOnly = false;

/**
 * Asks the agent, and returns its answer.
 * @param {string} path
 * @param {Record<string, string>} [query]
 * @returns {Promise<any>}
 */
async function ask(path, query = {}) {
  const response = await fetch(`${location.origin}${path}?${new URLSearchParams(query)}`, { signal: AbortSignal.timeout(10_000) });
  const answer = await response.json();
  if (!response.ok) throw new Error(answer.error ?? response.statusText);
  return answer;
}

/**
 * Passes each line of an endless answer to `take`, and asks again when the answer ends. Returns if the port refuses.
 * @param {string} path
 * @param {(line: any) => void} take
 */
async function follow(path, take) {
  for (;;) {
    try {
      const response = await fetch(location.origin + path);
      readOnly = response.status === 403;
      if (readOnly) return;
      const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = ""; reader && response.ok; ) {
        const { done, value } = await reader.read();
        if (done) break;
        const lines = (rest + value).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) take(JSON.parse(line));
      }
    } catch {
      // The other requests report that the agent is gone.
    }
    await pause(2000);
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

/** Waits until the page can be seen. A page in the background asks for nothing. */
async function visible() {
  while (document.hidden) await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
}
