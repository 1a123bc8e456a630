// Records that `ottla produce` would refuse, or that may have been written already, are written only after the user has ticked a box.
import { isUnanswered, post } from './api.js';
import { element, problem } from './elements.js';
import { sentence } from './values.js';

const MAX_DOUBTS = 3;
const DOUBTED = 409; // the status of records that the broker writes only with consent
const UNCONFIRMED = 504; // the status of records of which some may have been written

// A tick is no change of the values, which would take back the question.
/** @type {(required: boolean) => HTMLLabelElement} */
const checkbox = required => element('label', { class: 'check whole' },
  element('input', { type: 'checkbox', required, oninput: event => event.stopPropagation() }), 'Write anyway');

// For a preview. The form cannot be sent without the tick, and the next preview asks again.
/** @type {(doubts: Set<string>) => Content} */
export const consentTo = doubts => doubts.size > 0 && [
  [...doubts].slice(0, MAX_DOUBTS).map(one => problem(sentence(one))),
  doubts.size > MAX_DOUBTS && problem(`There are ${doubts.size - MAX_DOUBTS} more problems.`),
  checkbox(true),
];

// For a dialog that learns of doubts when it sends. The tick counts only for the records that it was asked for.
// `write` returns the number of records, and the sentences in which the broker says what it has chosen.
/** @type {() => { field: HTMLElement, write: (fields: Query) => Promise<Partial<Step & Uploaded>> }} */
export function recordWriter() {
  const field = Object.assign(checkbox(false), { hidden: true });
  const box = field.querySelector('input');
  /** @type {{ records?: string, isDoubted?: boolean, risk?: Error }} */
  let last = {};
  return { field, write: async fields => {
    const records = JSON.stringify(fields);
    const isTicked = box.checked && records === last.records;
    if (records !== last.records) last = { records };
    if (last.risk && !isTicked) throw last.risk;
    try {
      return await post('produce', { ...fields, anyway: isTicked && last.isDoubted });
    } catch (error) {
      last.isDoubted ||= error.status === DOUBTED;
      const isUnsure = isUnanswered(error) || error.status === UNCONFIRMED;
      if (isUnsure) {
        const cause = isUnanswered(error) ? 'The broker has not responded, so the write may have happened.' : error.message;
        last.risk = new Error(`${cause} A second attempt can cause duplicates. A stored record is listed only once enough replicas have it, so it can still appear later. To send it again, select “Write anyway”.`);
      }
      box.checked = false;
      field.hidden = !last.isDoubted && !last.risk;
      throw isUnsure ? last.risk : error;
    }
  } };
}
