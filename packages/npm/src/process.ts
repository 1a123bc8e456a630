import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

const START_TIMEOUT_MS = 60_000;
const STOP_TIMEOUT_MS = 30_000;

/** The process of a broker or a cluster that is ready. */
export interface BrokerProcess {
  addresses: { bootstrap_servers: string; control: string | null; schema_registry?: string | null };
  stop(): Promise<void>;
}

export async function run(args: string[]): Promise<BrokerProcess> {
  const binary = process.env.OTTLA_BINARY || join(__dirname, "..", "ottla");
  // A file, because a pipe would block the broker while the test blocks the event loop.
  const directory = mkdtempSync(join(tmpdir(), "ottla-"));
  const stderrPath = join(directory, "stderr");
  const stderr = openSync(stderrPath, "w");
  let child: ChildProcess | undefined;
  try {
    // The input is closed when this process ends, so the broker does not outlive a test that is killed.
    // Detached, it can still remove its data when the test's process group is killed.
    child = spawn(binary, [...args, "--port=0", "--temporary", "--json", "--stop-with-stdin"], { stdio: ["pipe", "pipe", stderr], detached: true });
    const { warnings = [], ...addresses } = JSON.parse(await firstLine(child));
    for (const warning of warnings) {
      process.emitWarning(warning, "OttlaWarning");
    }
    // A broker that nobody stops must not keep the tests from ending.
    child.unref();
    (child.stdout as Socket).unref();
    return { addresses, stop: () => stop(child) };
  } catch (cause) {
    await stop(child);
    throw new Error(`Ottla did not start: ${(cause as Error).message}\n${readFileSync(stderrPath, "utf8")}`, { cause });
  } finally {
    closeSync(stderr);
    rmSync(directory, { recursive: true });
  }
}

function firstLine(child: ChildProcess): Promise<string> {
  let deadline: NodeJS.Timeout;
  return new Promise<string>((resolve, reject) => {
    deadline = setTimeout(() => reject(new Error(`not ready within ${START_TIMEOUT_MS / 1000} s`)), START_TIMEOUT_MS);
    child.once("error", reject);
    child.once("exit", (code, signal) => reject(new Error(`it ended with ${signal ?? code}`)));
    createInterface(child.stdout as Socket).once("line", resolve);
  }).finally(() => clearTimeout(deadline));
}

async function stop(child?: ChildProcess): Promise<void> {
  if (child?.pid === undefined || child.exitCode !== null || child.signalCode !== null) {
    return;
  }
  const deadline = setTimeout(() => child.kill("SIGKILL"), STOP_TIMEOUT_MS);
  child.ref();
  child.kill();
  await once(child, "exit");
  clearTimeout(deadline);
}
