"""The public names of the test libraries, with their fixtures and options.

They are read from the sources, which needs no compiler. The libraries' own tests cover what they do."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path


def python_facts(body: list[ast.stmt], scope: str) -> Iterator[str]:
    for item in body:
        if isinstance(item, ast.ClassDef) and not item.name.startswith("_"):
            yield f"{scope}.{item.name}"
            yield from python_facts(item.body, f"{scope}.{item.name}")
        elif isinstance(item, ast.FunctionDef) and not item.name.startswith(("_", "pytest_")):
            yield f"{scope}.{item.name}"
            # The parameters of a fixture are not its user's.
            if not any("fixture" in ast.unparse(each) for each in item.decorator_list):
                yield from (f"{scope}.{item.name} argument {index} {each.arg}" for index, each in enumerate(item.args.args) if each.arg != "self")
                yield from (f"{scope}.{item.name} keyword {each.arg}" for each in item.args.kwonlyargs)


def java_facts(text: str) -> Iterator[str]:
    if kind := re.search(r"(?m)^public .*?(class|interface|record) (\w+)", text):
        modifier = r"(?m)^    (?!private)(?=\w)" if kind[1] == "interface" else r"\bpublic "
        for name, parameters in re.findall(modifier + r"[^(){};=\n]*?(\w+)\(([^)]*)\)", text):
            types = re.sub(r" \w+(?=,|$)", "", " ".join(parameters.split()))
            yield f"{kind[2]}.{name}({types})"


def node_facts(sources: Path) -> Iterator[str]:
    text = "".join(file.read_text() for file in sorted(sources.glob("*.ts")))
    for name in re.findall(r"\w+", " ".join(re.findall(r"\{(.*?)\}", (sources / "index.ts").read_text()))):
        yield name
        for body in re.findall(rf"(?ms)^export (?:class|interface) {name}\b(.*?)^\}}", text):
            yield from (f"{name}.{member}" for member in re.findall(r"(?m)^  (?:async |readonly |get )?(?!constructor)(\w+)[?:(<]", body))


def facts(packages: Path) -> Iterator[str]:
    for module in "__init__", "faults", "fixture":
        text = (packages / f"python/ottla/{module}.py").read_text()
        yield from python_facts(ast.parse(text).body, f"python {module}")
        yield from (f"pytest option {name}" for name in re.findall(r'addini\("(\w+)"', text))
    for file in sorted(packages.glob("*/src/main/java/**/*.java")):
        yield from (f"java {fact}" for fact in java_facts(file.read_text()))
    for file in sorted(set(packages.glob("go/*.go")) - set(packages.glob("go/*_test.go"))):
        yield from (f"go {found}" for found in re.findall(r"(?m)^func ((?:\(\w+ \*?[A-Z]\w*\) )?[A-Z].*?) \{", file.read_text()))
    yield from (f"node {fact}" for fact in node_facts(packages / "npm/src"))
