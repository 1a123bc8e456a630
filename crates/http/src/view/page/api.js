// Requests to the broker.
import { encoded } from './address.js';
import { sentence } from './values.js';

const PATIENCE = 30000; // milliseconds, after which the broker closes a connection too
const NO_RESPONSE = 0; // in place of a status
export const TOO_MANY_LOGINS = 429;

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
export const get = (name, query = {}, signal = AbortSignal.any([session.drawing.signal, AbortSignal.timeout(PATIENCE)])) => query.schema || query['key-schema']
  // A schema file does not fit into an address.
  ? ask(name, { method: 'POST', body: encoded(query), signal }) : ask(`${name}?${encoded(query)}`, { signal });

// For dialogs, which outlast the drawings of their page.
/** @type {Get} */
export const getOnce = (name, query) => get(name, query, AbortSignal.timeout(PATIENCE));

/** @type {(name: string, values: Query, keepsEmpty?: boolean) => Promise<{ id?: number, problems?: string[], steps?: string[] } & Partial<Step & Uploaded>>} */
export const post = (name, values, keepsEmpty) => ask(name, { method: 'POST', body: encoded(values, keepsEmpty) });

/** @param {string} path @param {RequestInit} options */
async function ask(path, options) {
  const sent = session.authorization;
  /** @type {(cause: Error) => never} */
  const unanswered = cause => {
    throw cause.name === 'AbortError' ? cause : Object.assign(new Error('The broker is not responding.', { cause }), { status: NO_RESPONSE });
  };
  const response = await fetch(`api/${path}`, { headers: { 'ottla-view': '1', ...(sent && { authorization: sent }) }, ...options }).catch(unanswered);
  if (response.status === 413) throw new Error(`Nothing was done, since ${(await response.text()).trim()}.`);
  // A proxy responds with a page of its own if the broker does not.
  const data = await response.json().catch(unanswered);
  if (response.status === 401 && sent && sent === session.authorization) {
    Object.assign(session, { authorization: undefined, overview: undefined, loginProblem: data.error });
  }
  if (!response.ok) throw Object.assign(new Error(sentence(data.error)), { status: response.status });
  return data;
}

// The broker may have done what it was asked to.
/** @type {(error: Error) => boolean} */
export const isUnanswered = error => error.status === NO_RESPONSE;

// The same request can succeed later.
/** @type {(error: Error) => boolean} */
export const isTemporary = error => isUnanswered(error) || error.status === TOO_MANY_LOGINS || error.status >= 500;

// The broker knows a field by its name in the request, and the user by its label.
/** @type {(error: Error) => string} */
export const explain = error => error.message.replace(/^The field ([\w-]+)/, (text, name) => {
  const field = (document.querySelector('dialog[open]') ?? document).querySelector(`:is([name="${name}"], [data-sent-as="${name}"]):enabled`);
  const label = field?.closest('label')?.querySelector('small');
  return label ? `The field “${label.textContent}”` : text;
});

// The topics that a form suggests.
/** @type {() => Promise<string[]>} */
export const topicNames = async () => (await getOnce('topics', { 'hide-schemas': true })).topics.map(one => one.name);

// Without the right to describe the cluster there is none.
/** @type {(query?: Query) => Promise<Minutes> | undefined} */
export const getHistory = query => session.overview?.counters ? get('history', query) : undefined;

/** @type {(error: Error) => Promise<undefined>} */
export const ifMissing = error => error.status === 404 ? undefined : Promise.reject(error);

// An empty list must say this, because the broker leaves out the rest in silence.
/** @type {(what: string) => string | false} */
export const onlyPermitted = what => session.overview.authorizer && `Only the ${what} that you may describe are listed.`;
