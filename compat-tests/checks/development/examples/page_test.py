"""How the examples of a page are read and rewritten."""

import random
import textwrap
import unittest

from checks.development.examples import page, pages_with_examples
from checks.development.examples.page import Block, Command

BLOCK = "```console\n$ true\n```\n"
COMMANDS = ("ottla status", "ottla topics \\\n  list", "cat <<'END'\n$ not a command\n\nEND", "cat <<< word")
OUTPUTS = ("book", "", "  indented", "# not a prompt", "$5", "ends with \\", "<<END", "<!-- example: stop -->")


def commands(text: str) -> list[tuple[Block, Command]]:
    return [(step, command) for step in page.parse(text) if isinstance(step, Block) for command in step.commands]


def page_of(blocks: list[tuple[str, list[str]]], outputs: list[list[str]]) -> str:
    """Writes a page from the indentation and the commands of each block, and the output of each command."""
    remaining = iter(outputs)
    bodies = [(indent, "\n".join(line for text in texts for line in (f"$ {text}", *next(remaining)))) for indent, texts in blocks]
    return "".join("Some text.\n\n" + textwrap.indent(f"<!-- example: retry -->\n```console\n{body}\n```\n\n", indent) for indent, body in bodies)


class Pages(unittest.TestCase):
    def test_a_mark_applies_to_one_block(self) -> None:
        steps = page.parse(f"<!-- example: broker --dev -->\n<!-- example: fails -->\n{BLOCK}\n{BLOCK}")
        self.assertEqual([step.marks if isinstance(step, Block) else step.argument for step in steps], ["--dev", {"fails": ""}, {}])

    def test_mistakes_are_refused(self) -> None:
        comments = ("<!-- example: fail -->", "<!-- exmaple: stop -->", "<!--example: stop -->", "<!-- example stop -->", "Text. <!-- example: stop -->",
                    "<!-- example: fails retry -->", "<!-- example: file -->", "<!-- example: vary -->", "<!-- example: needs go -->",
                    "<!-- example: checked-by lint -->", "<!-- example: fails -->\n\nText.\n", f"<!-- example: vary x ->\n{BLOCK}<!-- example: stop -->")
        blocks = ("```consol\n$ true\n```\n", "```console\n$ true\n", "```console\ntrue\n```\n", "```console\n$ cat <<END\nbook\n```\n",
                  "> ```console\n> $ true\n> ```\n", "<!-- example: retry -->\n```sh\ntrue\n```\n", f"{BLOCK}<!-- example: retry -->\n")
        for text in (*(f"{comment}\n{BLOCK}" for comment in comments), *blocks):
            with self.subTest(text):
                self.assertRaises(RuntimeError, page.parse, text)

    def test_a_block_that_its_check_does_not_read_is_refused(self) -> None:
        steps = page.parse(f"<!-- example: checked-by compose -->\n{BLOCK}")
        page.check_that_blocks_are_read("docs/develop/docker.md", steps)
        self.assertRaises(RuntimeError, page.check_that_blocks_are_read, "docs/faq.md", steps)

    def test_the_pages_of_the_manual_are_well_formed(self) -> None:
        for name, path in pages_with_examples().items():
            with self.subTest(name):
                page.check_that_blocks_are_read(name, page.parse(path.read_text()))

    def test_an_output_that_would_become_a_command_is_not_written(self) -> None:
        ((block, command),) = commands(BLOCK)
        for line in ("$ ottla status", "```"):
            self.assertRaises(RuntimeError, page.with_outputs, BLOCK, [(block, command, [line])])

    def test_rewriting_changes_only_the_outputs(self) -> None:
        chance = random.Random(1)
        for _ in range(300):
            blocks = [(chance.choice(("", "   ")), chance.choices(COMMANDS, k=chance.randint(1, 3))) for _ in range(chance.randint(1, 3))]
            texts = [text for _, of_block in blocks for text in of_block]
            old, new = ([chance.choices(OUTPUTS, k=chance.randint(0, 3)) for _ in texts] for _ in range(2))
            text = page_of(blocks, old)
            found = commands(text)
            self.assertEqual([(command.text, command.output) for _, command in found], list(zip(texts, old, strict=True)))
            changes = [(block, command, output) for (block, command), output in zip(found, new, strict=True)]
            self.assertEqual(page.with_outputs(text, changes), page_of(blocks, new))
