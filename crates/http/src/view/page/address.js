// The address after # has a path and a query, such as #/topics/orders?text=book. It holds all that a page shows.

/** @type {(values: Query, keepsEmpty?: boolean) => URLSearchParams} */
export const encoded = (values, keepsEmpty) =>
  new URLSearchParams(Object.entries(values).filter(([, value]) => value != null && (keepsEmpty || value !== '')).map(([name, value]) => [name, String(value)]));

/** @type {() => { path: string[], query: Values }} */
export function place() {
  const [path, ...query] = (location.hash.slice(1) || '/topics').split('?');
  return { path: path.split('/').slice(1).map(decoded), query: Object.fromEntries(new URLSearchParams(query.join('?'))) };
}

/** @type {(part: string) => string} */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** @type {(...path: (string | number)[]) => string} */
export const link = (...path) => `#/${path.map(encodeURIComponent).join('/')}`;

// The last address of each tab of the page that is open, by its path.
/** @type {Map<string, string>} */
const visited = new Map();

addEventListener('hashchange', ({ oldURL }) => {
  const { hash } = new URL(oldURL);
  const [path] = hash.split('?');
  if (path.split('/').length <= 4) visited.set(path, hash);
  const page = `${link(...place().path.slice(0, 2))}/`;
  for (const one of visited.keys()) if (!`${one}/`.startsWith(page) || place().path.length < 2) visited.delete(one);
});

// A tab keeps its filters while the user looks at another one.
/** @type {(...path: string[]) => string} */
export const tabLink = (...path) => link(...path) === link(...place().path) ? location.hash : visited.get(link(...path)) ?? link(...path);

export const redraw = () => dispatchEvent(new Event('redraw'));

// Empty values are removed.
/** @type {(changes: Query) => void} */
export function setQuery(changes) {
  const { path, query } = place();
  const text = String(encoded({ ...query, ...changes }));
  history.replaceState(null, '', link(...path) + (text && `?${text}`));
  redraw();
}
