import { readFileSync } from "node:fs";
import { join } from "node:path";

/** `OTTLA_BINARY`, or else the binary of this package. */
export function findBinary(): string {
  if (process.platform === "win32") {
    throw new Error("Ottla does not run on Windows. Run these tests in WSL, use Ottla's image with Testcontainers, or skip them on Windows.");
  }
  return process.env.OTTLA_BINARY || packagedBinary();
}

/** The published package has the binary in an optional package for each platform. One that is built for a single platform contains it. */
function packagedBinary(): string {
  const manifest = JSON.parse(readFileSync(join(__dirname, "..", "package.json"), "utf8"));
  const platform = `${process.platform}-${process.arch}`;
  if (manifest.binaryPlatform === platform) {
    return join(__dirname, "..", "ottla");
  }
  const name = Object.keys(manifest.optionalDependencies ?? {}).find((name) => name.endsWith(`-${platform}`));
  if (!name) {
    throw new Error(`This package of Ottla has no binary for ${platform}. Build Ottla, and name it in OTTLA_BINARY.`);
  }
  try {
    return require.resolve(`${name}/ottla`);
  } catch (cause) {
    throw new Error(`${name} is not installed. Install again with optional dependencies, or name a binary in OTTLA_BINARY.`, { cause });
  }
}
