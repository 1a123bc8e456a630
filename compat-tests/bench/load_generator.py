"""Builds the load generator in generator/."""

from pathlib import Path

from rig import software


def build_generator() -> Path:
    target: Path = software.WORK / "generator"
    manifest = Path(__file__).resolve().parent / "generator/Cargo.toml"
    software.sh(["cargo", "build", "--release", "--manifest-path", manifest, "--target-dir", target], quiet=False)
    return target / "release/ottla-generator"
