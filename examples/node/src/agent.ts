// A typed client of the agent's HTTP API, over its Unix socket.
// It uses node:http, because fetch breaks off a stream that is silent for five minutes, as that of an idle worker is.

import { type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import type { components, paths } from "./api.js";

type Method = "get" | "post";

/** The JSON body of a route, or else its query. */
type Input<Route> = Route extends { requestBody: { content: { "application/json": infer Body } } }
  ? Body
  : Route extends { parameters: { query?: infer Query } }
    ? Query
    : never;

/** The response of a route in this media type. */
type Output<Route, Media extends string> = Route extends { responses: { 200: { content: Record<Media, infer Body> } } }
  ? Body
  : never;

/** Sends a request, and returns its response. */
export async function call<M extends Method, P extends keyof paths>(method: M, path: P, input: Input<paths[P][M]>) {
  const response = await send(method, path, input);
  return JSON.parse(await text(response)) as Output<paths[P][M], "application/json">;
}

/** Sends a request, and yields each line of its response. */
export async function* stream<M extends Method, P extends keyof paths>(method: M, path: P, input: Input<paths[P][M]>) {
  const response = await send(method, path, input);
  try {
    for await (const line of lines(response)) {
      yield JSON.parse(line) as Output<paths[P][M], "application/x-ndjson">;
    }
  } finally {
    response.destroy();
  }
}

/** Splits at LF only, because a JSON string may hold other line separators, such as U+2028. */
async function* lines(response: IncomingMessage): AsyncGenerator<string> {
  let rest = "";
  for await (const chunk of response.setEncoding("utf8")) {
    const pieces: string[] = chunk.split("\n");
    pieces[0] = rest + pieces[0];
    rest = pieces.pop() ?? "";
    yield* pieces;
  }
}

async function send(method: Method, route: string, input: unknown): Promise<IncomingMessage> {
  const socketPath = process.env.GOSSIP_SOCKET;
  if (!socketPath) {
    throw new Error("GOSSIP_SOCKET is not set\nhint: set it to the socket of the agent");
  }

  const path = method === "get" ? `${route}?${new URLSearchParams(input as Record<string, string>)}` : route;
  const body = method === "get" ? undefined : JSON.stringify(input);
  const headers = { "Content-Type": "application/json" };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ socketPath, method, path, headers }, resolve).on("error", reject).end(body);
  });

  if (response.statusCode !== 200) {
    const { error, hint }: components["schemas"]["Error"] = JSON.parse(await text(response));
    throw new Error(hint ? `${error}\nhint: ${hint}` : error);
  }
  return response;
}
