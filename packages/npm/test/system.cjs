// What the tests need to know about the operating system.

/* eslint-disable @typescript-eslint/no-require-imports, no-undef -- Jest loads only CommonJS by default. */
const { subscribe, unsubscribe } = require("node:diagnostics_channel");

const IS_WINDOWS = process.platform === "win32";
const NEEDS_CLUSTER = { skip: IS_WINDOWS && "Windows has no clusters" };

/** The variables that make it the directory for temporary files. */
function temporaryIn(directory) {
  return { TMPDIR: directory, TMP: directory, TEMP: directory };
}

/** Resolves to the broker that `start` gives, with its process as `child`. */
async function withChild(start) {
  let child;
  const keep = (message) => (child = message.process);
  subscribe("child_process", keep);
  const broker = await start();
  unsubscribe("child_process", keep);
  return Object.assign(broker, { child });
}

module.exports = { IS_WINDOWS, NEEDS_CLUSTER, temporaryIn, withChild };
