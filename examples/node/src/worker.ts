// Runs tasks of the skill "count", one at a time. If this program ends, its running task starts again elsewhere.

import { call, stream } from "./agent.ts";

/** Replace this function with your own work. */
async function countWords(text: string | undefined): Promise<string> {
  if (text === undefined) {
    throw new Error("the input is not text");
  }
  return String(text.match(/\S+/g)?.length ?? 0);
}

// The agent offers the skill as long as this stream is open.
for await (const order of stream("post", "/v1/tasks/work", { can: ["count"], slots: 1 })) {
  if (order.event !== "run") {
    continue;
  }
  const outcome = await countWords(order.data).then(
    (result) => ({ result }),
    (error) => ({ error: String(error) }),
  );
  // The agent refuses the end of a task that was cancelled meanwhile. The worker goes on.
  await call("post", "/v1/tasks/end", { task: order.task, ...outcome }).catch(console.error);
}
throw new Error("the agent has stopped");
