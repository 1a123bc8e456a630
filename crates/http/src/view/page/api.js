// Requests to the broker.
import { encoded } from './address.js';

/** @type {{ overview?: Overview, authorization?: string, loginProblem?: string, drawing: AbortController }} */
export const session = {
  overview: undefined,
  // Sent with each request. It is stored nowhere, so a reload logs out.
  authorization: undefined,
  loginProblem: undefined,
  // Ends the requests of a page that is left or drawn again.
  drawing: new AbortController(),
};

/** @type {Get} */
export const get = (name, query = {}, signal = session.drawing.signal) => query.schema || query['key-schema']
  // A schema file does not fit into an address.
  ? ask(name, { method: 'POST', body: encoded(query), signal }) : ask(`${name}?${encoded(query)}`, { signal });

// For dialogs, which outlast the drawings of their page.
/** @type {Get} */
export const getOnce = (name, query) => get(name, query, AbortSignal.timeout(30000));

/** @type {(name: string, values: Query, keepsEmpty?: boolean) => Promise<{ id?: number, problems?: string[] } & Partial<Step & Uploaded>>} */
export const post = (name, values, keepsEmpty) => ask(name, { method: 'POST', body: encoded(values, keepsEmpty) });

/** @param {string} path @param {RequestInit} options */
async function ask(path, options) {
  const sent = session.authorization;
  const response = await fetch(`api/${path}`, { headers: { 'ottla-view': '1', ...(sent && { authorization: sent }) }, ...options });
  if (response.status === 413) throw new Error(`Nothing was done, since ${(await response.text()).trim()}.`);
  const data = await response.json();
  if (response.status === 401 && sent && sent === session.authorization) {
    Object.assign(session, { authorization: undefined, overview: undefined, loginProblem: data.error });
  }
  if (!response.ok) throw Object.assign(new Error(data.error), { status: response.status });
  return data;
}

/** @type {(error: Error) => string} */
export const explain = error => error instanceof TypeError || error.name === 'TimeoutError' ? 'The broker is not responding.' : error.message;

// The topics that a form suggests.
/** @type {() => Promise<string[]>} */
export const topicNames = async () => (await getOnce('topics', { 'hide-schemas': true })).topics.map(one => one.name);

// Without the right to describe the cluster there is none.
/** @type {(query?: Query) => Promise<Minutes> | undefined} */
export const getHistory = query => session.overview?.counters ? get('history', query) : undefined;

/** @type {(error: Error) => Promise<undefined>} */
export const ifMissing = error => error.status === 404 ? undefined : Promise.reject(error);
