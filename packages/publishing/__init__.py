"""The parts of `packages/release`."""
