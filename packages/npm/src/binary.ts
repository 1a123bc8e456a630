import { readFileSync } from "node:fs";
import { join } from "node:path";

/** The published package has the binary in an optional package for each platform. One that is built for a single platform contains it. */
export function packagedBinary(): string {
  const { optionalDependencies } = JSON.parse(readFileSync(join(__dirname, "..", "package.json"), "utf8"));
  if (!optionalDependencies) {
    return join(__dirname, "..", "ottla");
  }
  const platform = `${process.platform}-${process.arch}`;
  const name = Object.keys(optionalDependencies).find((name) => name.endsWith(`-${platform}`));
  if (!name) {
    throw new Error(`Ottla has no binary for ${platform}. Name one in OTTLA_BINARY.`);
  }
  try {
    return require.resolve(`${name}/ottla`);
  } catch (cause) {
    throw new Error(`${name} is not installed. Install again with optional dependencies, or name a binary in OTTLA_BINARY.`, { cause });
  }
}
