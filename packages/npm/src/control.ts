import { Agent, type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";

// Longer than the broker waits for an action, so that its error arrives first.
const TIMEOUT_MS = 90_000;
// Not fetch or the global agent, which use HTTP_PROXY if NODE_USE_ENV_PROXY is set.
const agent = new Agent();

/** The broker has refused a call. `status` is that of HTTP. */
export class FaultError extends Error {
  override readonly name = "FaultError";

  constructor(message: string, readonly status: number) {
    super(message);
  }
}

/** Calls a route below /faults/. Names are in camelCase here, and in snake_case for the broker. */
export async function call<T>(url: string, method: string, path: string, fields?: object): Promise<T> {
  const body = fields && JSON.stringify(renameKeys(fields, /[A-Z]/g, (letter) => `_${letter.toLowerCase()}`));
  const options = { method, agent, headers: { "Content-Type": "application/json" }, signal: AbortSignal.timeout(TIMEOUT_MS) };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(`${url}/faults/${path}`, options, resolve).on("error", reject).end(body);
  });
  const content = await text(response);
  if (response.statusCode !== 200) {
    throw new FaultError(content.startsWith("{") ? JSON.parse(content).error : content, response.statusCode ?? 0);
  }
  return JSON.parse(content, (_key, value) => renameKeys(value, /_[a-z]/g, (match) => match[1].toUpperCase()));
}

function renameKeys(value: unknown, pattern: RegExp, replace: (match: string) => string): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return value;
  }
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key.replace(pattern, replace), field]));
}
