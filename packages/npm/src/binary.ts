import { readFileSync } from "node:fs";
import { join } from "node:path";

export const IS_WINDOWS = process.platform === "win32";

/** `OTTLA_BINARY`, or else the binary of this package. */
export function findBinary(): string {
  return process.env.OTTLA_BINARY || packagedBinary();
}

/** The published package has the binary in an optional package for each platform. One that is built for a single platform contains it. */
function packagedBinary(): string {
  const manifest = JSON.parse(readFileSync(join(__dirname, "..", "package.json"), "utf8"));
  // Windows on arm64 runs it by emulation.
  const platform = IS_WINDOWS ? "win32-x64" : `${process.platform}-${process.arch}`;
  const program = IS_WINDOWS ? "ottla.exe" : "ottla";
  if (manifest.binaryPlatform === platform) {
    return join(__dirname, "..", program);
  }
  const name = Object.keys(manifest.optionalDependencies ?? {}).find((name) => name.endsWith(`-${platform}`));
  if (!name) {
    throw new Error(`This package of Ottla has no binary for ${platform}. Build Ottla, and name it in OTTLA_BINARY.`);
  }
  try {
    return require.resolve(`${name}/${program}`);
  } catch (cause) {
    throw new Error(`${name} is not installed. Install again with optional dependencies, or name a binary in OTTLA_BINARY.`, { cause });
  }
}
