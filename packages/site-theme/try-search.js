// Prints the first three results of each search in the built site, as JSON. Usage: node try-search.js INDEX QUERY...
const fs = require("node:fs");

const [file, ...queries] = process.argv.slice(2);
const index = JSON.parse(fs.readFileSync(file, "utf8"));
let answer;
globalThis.self = { postMessage: message => { answer = message.data; } };
require("./search.js");
self.onmessage({ data: { type: 0, data: index } });
console.log(JSON.stringify(queries.map(input => {
  self.onmessage({ data: { type: 2, data: { input } } });
  return answer.items.slice(0, 3).map(({ id }) => index.items[id].location);
})));
