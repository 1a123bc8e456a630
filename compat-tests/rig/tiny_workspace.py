"""Our Dockerfile and scripts around a workspace that has the shape of ours and compiles in seconds."""

from pathlib import Path

from rig import clone, software

DEPENDENCY = "itoa"
FILES = {
    "Cargo.toml": '[workspace]\nmembers = ["crates/*"]\n[package]\nname = "ottla"\nedition = "2024"\n[dependencies]\npart.path = "crates/part"\n'
                  '[profile.dist]\ninherits = "release"\ncodegen-units = 1\n',
    "src/main.rs": 'fn main() { for _ in 0..100_000 { part::busy() } '
                   'println!("{} {} {}", ottla::WORD, part::GENERATED, if cfg!(debug_assertions) { "dev" } else { "release" }) }\n',
    "src/lib.rs": "pub use part::WORD;\n",
    "crates/part/build.rs": 'fn main() { println!("cargo:rerun-if-changed=build.rs\\ncargo:rustc-env=GENERATED=generated") }\n',
    "crates/part/src/lib.rs": 'pub const WORD: &str = "first";\npub const GENERATED: &str = env!("GENERATED");\n'
                              "#[inline(never)]\npub fn busy() { std::hint::black_box(1); }\n",
    "compat-tests/train": 'import subprocess, sys\n_, _, counts, binary = sys.argv\n'
                          'subprocess.run([binary], env={"LLVM_PROFILE_FILE": counts + "/%m.profraw"}, check=True)\nprint("trained")\n',
    "compat-tests/rig/training/__init__.py": "",
}


def create(directory: Path) -> None:
    """Makes a repository, whose program prints `first generated PROFILE`."""
    clone.copy_work_tree(directory, ".gitattributes", ".dockerignore", "Dockerfile", "compose.yaml", "docker", "examples/embedded.rs",
                         "LICENSE", "NOTICE", "THIRD-PARTY-LICENSES", "Cargo.lock")
    manifest = f'[package]\nname = "part"\nedition = "2024"\n[dependencies]\n{DEPENDENCY} = "1"\n'
    for name, text in {**FILES, "crates/part/Cargo.toml": manifest}.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    # Keeps the dependency at our version, which is the one in the base image.
    software.sh(["cargo", "update", "--workspace"], cwd=directory)
    clone.commit(directory)
