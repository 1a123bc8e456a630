"""Runs rustfmt, clippy and rustdoc, on scripts ruff, mypy and shellcheck, and on the test libraries and the web UI gofmt, go vet, eslint, tsc and javac.

The checks' own programs get gofmt and eslint here, and go vet and javac's warnings whenever `rig/software.py` builds them.
The files in `unlinted.txt` are left out, and mypy leaves out tests. Every property test must have a fixed seed."""

import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from rig import libraries, software
from rig.steps import run_steps, total

RUFF = "ruff==0.17.9"
MYPY = "mypy==2.5.0"
NODE_GLOBALS = ("require,module,__dirname,process,console,Buffer,URL,fetch,performance,AbortController,AbortSignal,"
                "setTimeout,clearTimeout,setInterval,clearInterval,setImmediate")
GENERATOR = ("--manifest-path", "compat-tests/bench/generator/Cargo.toml")


def sh(*command, **options):
    return software.sh(command, cwd=software.REPOSITORY, **options)


def all_files() -> list[str]:
    software.need("git")
    if not (software.REPOSITORY / ".git").exists():
        raise software.Missing("needs a clone of the repository, to list its files")
    listed = sh("git", "ls-files", "--cached", "--others", "--exclude-standard").splitlines()
    return [name for name in listed if (software.REPOSITORY / name).is_file()]


def files_to_check() -> list[str]:
    return [name for name in all_files() if software.is_linted(software.REPOSITORY / name)]


def scripts(suffix, interpreter):
    """The files to check that have this suffix, or this interpreter in their first line."""
    return [name for name in files_to_check() if name.endswith(suffix) or re.match(rb"#!.*\b" + interpreter, (software.REPOSITORY / name).read_bytes())]


def is_test(name):
    return name.startswith("compat-tests/") or Path(name).name.startswith("test_")


def rustfmt():
    software.need_rust_component("fmt", "rustfmt")
    sh("cargo", "fmt", "--all", "--check")
    sh("cargo", "fmt", *GENERATOR, "--check")
    sh("cargo", "fmt", "--manifest-path", "examples/rust/Cargo.toml", "--check")


def clippy():
    software.need_rust_component("clippy", "clippy")
    sh("cargo", "clippy", "--workspace", "--all-targets", "--", "-D", "warnings", quiet=False)


def clippy_of_the_load_generator():
    software.need_rust_component("clippy", "clippy")
    sh("cargo", "clippy", "--quiet", *GENERATOR, "--target-dir", software.WORK / "generator", "--all-targets", "--", "-D", "warnings")


def rustdoc():
    sh("cargo", "doc", "--quiet", "--workspace", "--no-deps", "--keep-going", env={**os.environ, "RUSTDOCFLAGS": "-D warnings"})


def property_tests_have_seeds():
    """Without a fixed seed, a rare case fails an unrelated change, and the next run cannot repeat it."""
    unseeded = re.compile(r"\bproptest!(?!\s*[{(]\s*#!\[proptest_config\([^\]]*(RngSeed::Fixed|\bseeded\(\)))")
    sources = {name: (software.REPOSITORY / name).read_text(encoding="utf-8") for name in all_files() if name.endswith(".rs")}
    if names := [name for name, source in sources.items() if unseeded.search(re.sub(r"//.*", "", source))]:
        raise RuntimeError("Begin each proptest! block with a proptest_config that sets `rng_seed: RngSeed::Fixed(1)`: " + ", ".join(names))


def python_scripts():
    files = scripts(".py", b"python")
    sh(software.venv(RUFF), "-m", "ruff", "check", "--no-cache", "--line-length=160", "--target-version=py314", "--config", "src = ['compat-tests']", *files)
    # Each example is a project of its own, and two of them can have modules of the same name.
    projects: dict[Path, list[str]] = {}
    for name in files:
        if not is_test(name):
            projects.setdefault(Path(name).parent if name.startswith("examples/") else Path(), []).append(name)
    for source in projects.values():
        flags = ["--strict", "--python-version=3.14", "--follow-imports=silent", "--scripts-are-modules", "--cache-dir", software.WORK / "mypy"]
        sh(software.venv(MYPY), "-m", "mypy", *flags, *source)


def shell_scripts():
    software.need("shellcheck")
    sh("shellcheck", *scripts(".sh", rb"(ba|da)?sh\b"))


def gofmt():
    program = Path(libraries.go("env", "GOROOT").strip(), "bin/gofmt")
    if differences := sh(program, "-d", *(name for name in files_to_check() if name.endswith(".go"))):
        raise RuntimeError(differences)


def go_library():
    libraries.go("vet")


def node_library():
    package = libraries.node_package()
    shutil.copy(software.REPOSITORY / "examples/vitest/orders.test.ts", package)
    software.sh([package / "node_modules/.bin/eslint", "--max-warnings=0"], cwd=package, env=software.node_environment())


def node_programs():
    """Those of the checks, with the rules of the npm package. Most are CommonJS."""
    tools = libraries.node_package()
    files = [name for name in files_to_check() if name.startswith("compat-tests/") and name.endswith((".js", ".cjs", ".mjs"))]
    sh(tools / "node_modules/.bin/eslint", "--max-warnings=0", "--config", tools / "eslint.config.mjs", "--global", NODE_GLOBALS,
       "--rule", "@typescript-eslint/no-require-imports: off", *files, env=software.node_environment())


def web_ui():
    """The page has no build step, so its types are in comments. It is checked with the tools of the npm package."""
    tools = libraries.node_package()
    page = software.WORK / "page"
    shutil.rmtree(page, ignore_errors=True)
    shutil.copytree(software.REPOSITORY / "crates/http/src/view/page", page)
    (page / "node_modules").symlink_to((tools / "node_modules").resolve())
    # tsc knows the names of the browser, and reports others.
    for command in (["eslint", "--max-warnings=0", "--rule", "no-undef: off", "--config", shutil.copy(tools / "eslint.config.mjs", page)], ["tsc"]):
        software.sh([page / "node_modules/.bin" / command[0], *command[1:]], cwd=page, env=software.node_environment())


def java_library():
    libraries.java_class_path()


def options(parser):
    parser.add_argument("--scripts", action="store_true", help="only Python and shell, which takes seconds")
    parser.add_argument("--libraries", action="store_true", help="only Go, JavaScript and Java: the test libraries, the checks' programs and the web UI")


def run(arguments):
    of_scripts = [python_scripts, shell_scripts]
    of_libraries = [gofmt, go_library, node_library, node_programs, web_ui, java_library]
    if arguments.scripts or arguments.libraries:
        return run_steps(of_scripts * arguments.scripts + of_libraries * arguments.libraries)
    # Cargo locks a target directory, and a large crate keeps only one core busy: the generator has its own of both.
    with ThreadPoolExecutor() as pool:
        return total(pool.map(run_steps, [[rustfmt, property_tests_have_seeds, clippy, rustdoc], [clippy_of_the_load_generator, *of_scripts, *of_libraries]]))
