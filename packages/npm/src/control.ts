import * as http from "node:http";
import * as https from "node:https";
import { text } from "node:stream/consumers";

// Longer than the broker waits for an action, so that its error arrives first.
const TIMEOUT_MS = 90_000;

/** A secured broker needs a super user for failures on demand and for hints: a login, an OAuth token, or a client certificate in `tls`. */
export interface Credentials {
  login?: { username: string; password: string };
  token?: string;
  /** Options of `tls.connect`, such as `{ ca }`, for a broker with `ottla.http.ssl.enable`. Untyped, so that users need no @types/node. */
  tls?: object;
}

/** The broker has refused a call. `status` is that of HTTP. */
export class FaultError extends Error {
  override readonly name = "FaultError";

  constructor(message: string, readonly status: number) {
    super(message);
  }
}

/** Calls a route below /faults/. */
export type Call = <T>(method: string, path: string, fields?: object) => Promise<T>;

/** Names are in camelCase here, and in snake_case for the broker. */
export async function send<T>(method: string, url: string, { login, token, tls }: Credentials, fields?: object, timeoutMs = TIMEOUT_MS): Promise<T> {
  const body = fields && JSON.stringify(renameKeys(fields, /[A-Z]/g, (letter) => `_${letter.toLowerCase()}`));
  const authorization = login ? `Basic ${Buffer.from(`${login.username}:${login.password}`).toString("base64")}` : token && `Bearer ${token}`;
  const headers = { "Content-Type": "application/json", ...(authorization && { authorization }) };
  const { Agent, request } = url.startsWith("https:") ? https : http;
  // Not fetch or the global agent, which use HTTP_PROXY if NODE_USE_ENV_PROXY is set.
  const options = { method, agent: new Agent(tls), headers, signal: AbortSignal.timeout(timeoutMs) };
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    request(url, options, resolve).on("error", reject).end(body);
  });
  const content = await text(response);
  if (response.statusCode !== 200) {
    throw new FaultError(content.startsWith("{") ? JSON.parse(content).error : content, response.statusCode ?? 0);
  }
  return JSON.parse(content, (_key, value) => renameKeys(value, /_[a-z]/g, (match) => match[1].toUpperCase()));
}

/** Throws the error again, unless nothing listens any more. */
export function ignoreDeath(error: { code?: string }): void {
  if (error.code !== "ECONNREFUSED" && error.code !== "ECONNRESET") {
    throw error;
  }
}

function renameKeys(value: unknown, pattern: RegExp, replace: (match: string) => string): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return value;
  }
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key.replace(pattern, replace), field]));
}
