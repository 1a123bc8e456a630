// Records that `ottla produce` would refuse are written only after the user has ticked a box.
import { post } from './api.js';
import { element, problem } from './elements.js';

const MAX_DOUBTS = 3;

// A tick is no change of the values, which would take back the question.
/** @type {(required: boolean) => HTMLLabelElement} */
const checkbox = required => element('label', { class: 'check whole' },
  element('input', { type: 'checkbox', required, oninput: event => event.stopPropagation() }), 'Write anyway');

// For a preview. The form cannot be sent without the tick, and the next preview asks again.
/** @type {(doubts: Set<string>) => Content} */
export const consentTo = doubts => doubts.size > 0 && [
  [...doubts].slice(0, MAX_DOUBTS).map(one => problem(`${one.replace(/^(a|the|this|without) /, word => word[0].toUpperCase() + word.slice(1))}.`)),
  doubts.size > MAX_DOUBTS && problem(`There are ${doubts.size - MAX_DOUBTS} more problems.`),
  checkbox(true),
];

// For a dialog that learns of doubts when it sends. The tick counts only for the records that were refused.
// `write` returns the sentences in which the broker says what it has chosen.
/** @type {() => { field: HTMLElement, write: (fields: Query) => Promise<string[]> }} */
export function recordWriter() {
  const field = Object.assign(checkbox(false), { hidden: true });
  const box = field.querySelector('input');
  /** @type {string} */
  let refused;
  return { field, write: async fields => {
    try {
      return (await post('produce', { ...fields, anyway: box.checked && refused === JSON.stringify(fields) })).choices;
    } catch (error) {
      refused = JSON.stringify(fields);
      box.checked = false;
      field.hidden = error.status !== 409;
      throw error;
    }
  } };
}
