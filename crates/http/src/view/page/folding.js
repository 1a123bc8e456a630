// JSON whose objects and lists fold.
import { button, element } from './elements.js';
import { COLOURED, coloured } from './fields.js';

const MAX_LINES = 50000;
const MAX_DEPTH = 50;

// The style sheet hides what follows the button, and adds the marks. So a selection has only the JSON.
/** @type {(event: Event) => void} */
function toggle({ currentTarget }) {
  if (currentTarget instanceof Element) currentTarget.ariaExpanded = String(currentTarget.ariaExpanded === 'false');
}

// Takes the text of `indented`, in which a line ends with each bracket that has something in it.
/** @type {(json: string) => Content} */
export function foldable(json) {
  const lines = json.split('\n');
  if (lines.length > MAX_LINES) return json;
  /** @type {Content[][]} */
  const open = [[]];
  for (const [at, line] of lines.entries()) {
    const text = line.trimStart();
    if (at > 0) open.at(-1).push(`\n${line.slice(0, line.length - text.length)}`);
    if (/^[}\]]/.test(text)) {
      const inner = open.pop();
      open.at(-1).push(element('span', {}, inner));
    }
    open.at(-1).push(json.length <= COLOURED ? coloured(text) : text);
    if (/[{[]$/.test(text)) {
      open.at(-1).push(button('', toggle, { class: 'fold', 'aria-expanded': 'true', 'aria-label': `Fold ${text.slice(0, 60)}` }));
      open.push([]);
    }
    if (open.length > MAX_DEPTH) return coloured(json);
  }
  return open;
}
