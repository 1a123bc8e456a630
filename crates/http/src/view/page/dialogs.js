// Buttons that change something, and the dialogs that they open.
import { redraw } from './address.js';
import { explain, isUnanswered, post, session } from './api.js';
import { bar, button, element, problem, quiet, valuesOf, visible } from './elements.js';

const READ_ONLY = 'The web UI is read-only. Set ottla.http.view.write.enable=true.';
const UNCONFIRMED = 'The broker is not responding. It may have done this all the same, so check the page before you try again.';
const STALE_PREVIEW = 412; // the status of a change that is refused because its preview is out of date
const TYPING = 200; // milliseconds without input before a preview is asked for
const DOUBLE_PRESS = 500; // milliseconds within which a repeated click or Enter is not meant for what the first one has brought up
const SAME_PLACE = 8; // pixels

/** @type {number} */
let hiding;

let lastPress = { key: '', x: 0, y: 0, time: 0 };
// A dialog has opened, has closed, or has replaced a stale preview since the last press that counted.
let hasChanged = false;

/** @type {(event: Event, press: { key: string, x: number, y: number }) => void} */
function dropDoublePress(event, { key, x, y }) {
  const isRepeated = key === lastPress.key && event.timeStamp - lastPress.time < DOUBLE_PRESS && Math.hypot(x - lastPress.x, y - lastPress.y) < SAME_PLACE;
  lastPress = { key, x, y, time: event.timeStamp };
  hasChanged &&= isRepeated && ['Enter', 'click'].includes(key);
  if (!hasChanged) return;
  event.preventDefault();
  event.stopPropagation();
}

document.addEventListener('keydown', event => dropDoublePress(event, { key: event.key, x: 0, y: 0 }), true);
// Enter causes a click too, whose detail is 0.
document.addEventListener('click', event => event.detail > 0 && dropDoublePress(event, { key: 'click', x: event.screenX, y: event.screenY }), true);

/** @type {(text: string) => void} */
export function announce(text) {
  const done = document.getElementById('done');
  done.textContent = visible(text);
  clearTimeout(hiding);
  hiding = setTimeout(() => done.replaceChildren(), 6000);
}

// The error with which `send` asks for a new preview.
/** @type {(what: string) => Error} */
export const stale = what => Object.assign(new Error(`${what} have changed since the preview, so nothing was done. Check the new preview.`), { status: STALE_PREVIEW });

// `obstacle` says why it cannot be used now.
/** @type {(label: string, open: () => unknown, options?: { kind?: string, obstacle?: string | false }) => HTMLElement} */
export function action(label, open, { kind, obstacle } = {}) {
  const title = session.overview?.writable ? obstacle : READ_ONLY;
  return opener(label, open, { class: kind, disabled: Boolean(title), title });
}

// `open` may have to load something first.
/** @type {(label: string, open: () => unknown, more?: Attributes) => HTMLElement} */
export const opener = (label, open, more) => button(label, () => Promise.resolve().then(open).catch(error => announce(explain(error))), more);

// `send` gets the values of the fields, and returns the text that tells of its success. `preview` returns what will change.
// It cannot be confirmed before that is shown for the current values, and an error in it is shown in its place. It can note
// in `shown` what it has promised, which `send` then gets. Both get a task, with which long work shows its progress and
// learns that it is to stop. If `send` needs nothing from the preview and checks everything itself, a dialog
// `isImmediate`: it can be confirmed at any time, as by Enter right after typing, and its preview follows the cluster. The preview
// of a dialog that `writesRecords` can take long, so it is repeated only when partitions lose or regain replicas.
/** @type {(title: string, options: Dialog) => void} */
export function dialog(title, { fields = [], preview, isImmediate, writesRecords, confirm, isDestructive, send }) {
  if (document.querySelector('dialog[open]')) return;
  const effect = element('div', { class: 'effect', 'aria-live': 'polite' });
  const failure = element('div', { role: 'alert' });
  const submit = element('button', { class: isDestructive ? 'danger primary' : 'primary' }, confirm);
  const cancel = button('Cancel', () => {
    // The event of closing comes only with the next frame.
    running.abort();
    // Work that is stopped tells how far it has come.
    if (!inputs.inert) box.close();
  });
  const inputs = element('div', { class: 'fields' }, fields);
  const form = element('form', { oninput: () => changed(TYPING), onsubmit },
    element('h2', {}, title), inputs, effect, failure, bar(cancel, submit));
  /** @type {HTMLDialogElement} */
  const box = element('dialog', { 'aria-label': title, onclose }, form);
  const values = () => valuesOf(form);
  /** @type {number} */
  let waiting;
  /** @type {Values} */
  let promised;
  let running = new AbortController();
  let isPreviewing = false;

  function onclose() {
    clearTimeout(waiting);
    running.abort();
    box.remove();
  }

  // Stops the one before it.
  /** @type {() => Task} */
  function newTask() {
    running.abort();
    running = new AbortController();
    const { signal } = running;
    /** @type {Task['progress']} */
    const progress = (text, value, max) => {
      if (signal.aborted) return;
      effect.replaceChildren(element('progress', { value, max, 'aria-label': 'Progress' }), quiet(text));
      if (!form.ariaBusy || inputs.inert) return;
      // Also after a failure, so that a second click does not write the first records again.
      submit.disabled = true;
      inputs.inert = true;
      cancel.textContent = 'Stop';
      cancel.focus();
    };
    return { signal, progress };
  }

  /** @type {(delay: number) => void} */
  function changed(delay) {
    for (const label of form.querySelectorAll('label')) {
      if (label.isShown) label.control.toggleAttribute('disabled', label.hidden = !label.isShown(values()));
    }
    failure.replaceChildren();
    if (!preview || form.ariaBusy) return;
    submit.disabled = !isImmediate;
    clearTimeout(waiting);
    isPreviewing = true;
    const mine = waiting = setTimeout(async () => {
      /** @type {Values} */
      const shown = {};
      const isIncomplete = isImmediate && !form.checkValidity();
      const [nodes, isPossible] = await Promise.resolve().then(() => !isIncomplete && preview(values(), shown, newTask()))
        .then(all => [all, true], error => [problem(explain(error)), false]);
      if (mine !== waiting) return;
      isPreviewing = false;
      promised = shown;
      const fresh = element('div', {}, nodes);
      // Otherwise a screen reader would read each repeated preview aloud.
      if (!isImmediate || fresh.innerHTML !== effect.innerHTML) effect.replaceChildren(...fresh.childNodes);
      submit.disabled = !isPossible && !isImmediate;
    }, delay);
  }

  /** @type {(event: Event) => Promise<void>} */
  async function onsubmit(event) {
    event.preventDefault();
    if (form.ariaBusy) return;
    form.ariaBusy = 'true';
    // A preview that is still to come would repeat the error, or tell of a change that has been made.
    clearTimeout(waiting);
    waiting = undefined;
    try {
      const text = await send(values(), promised, newTask());
      box.close();
      hasChanged = true;
      if (text) announce(text);
      redraw();
      // The broker that describes metadata may learn of a change a moment later.
      setTimeout(redraw, 500);
    } catch (error) {
      if (inputs.inert || isImmediate) effect.replaceChildren();
      if (error.status === STALE_PREVIEW && box.open) {
        form.ariaBusy = null;
        hasChanged = true;
        changed(0);
        redraw();
      }
      const text = isUnanswered(error) ? UNCONFIRMED : explain(error);
      if (box.open) failure.replaceChildren(problem(text));
      else announce(text);
      submit.scrollIntoView({ block: 'nearest' });
    } finally {
      form.ariaBusy = null;
      inputs.inert = false;
      cancel.textContent = 'Cancel';
    }
  }

  // The report of a failed write must stay, and with it the disabled button.
  if (writesRecords) box.addEventListener('health', () => failure.hasChildNodes() || changed(0));
  if (isImmediate) box.addEventListener('refresh', () => failure.hasChildNodes() || isPreviewing || changed(0));
  document.body.append(box);
  changed(0);
  box.showModal();
  hasChanged = true;
}

// A dialog for a route that carries out a plan. Its preview is that plan, followed by `note`, so the page has no rules of its own.
// `request` returns the route's fields, of which those that are null are left out. `done` returns the text that tells of the success.
/** @type {(title: string, route: string, options: PlanDialog) => void} */
export const planDialog = (title, route, { request, note, done, ...options }) => dialog(title, {
  ...options,
  isImmediate: !options.isDestructive,
  preview: async (values, shown) => {
    const { steps, ...seen } = await post(route, { ...request(values), check: true }, true);
    Object.assign(shown, seen);
    return [steps.map(step => element('p', {}, step)), note && element('p', { class: 'quiet' }, note)];
  },
  send: async (values, shown) => {
    await post(route, { ...request(values), ...shown }, true);
    return done(values);
  },
});
