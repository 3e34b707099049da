// Submits its arguments as a task for the skill "count", and prints the result.

import { call, stream } from "./agent.ts";

async function run(can: string, data: string): Promise<string | undefined> {
  // The default of ten retries takes minutes, which is too long for a caller that waits.
  const { task, warning } = await call("post", "/v1/tasks", { can, data, retries: 2 });
  if (warning) {
    console.warn(`warning: ${warning}`);
  }

  for await (const { state, result, why } of stream("get", "/v1/tasks/watch", { task })) {
    if (state === "done") {
      return result;
    }
    if (state !== "waiting" && state !== "running") {
      throw new Error(`task ${task} has ended as ${state}: ${why}`);
    }
    if (why) {
      console.warn(`${state}: ${why}`);
    }
  }
  throw new Error(`the agent has stopped before the end of task ${task}`);
}

console.log(await run("count", process.argv.slice(2).join(" ")));
