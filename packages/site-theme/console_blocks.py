"""Renders the `console` blocks of the manual. Zensical loads this module.

Pygments' own lexer takes a here-document for output, and a line of output that begins with `#` for a command. The copy button would get both wrong."""

import html
import re

from pygments import highlight  # type: ignore[import-untyped]
from pygments.formatters import HtmlFormatter  # type: ignore[import-untyped]
from pygments.lexers import BashLexer  # type: ignore[import-untyped]

# As in the check `examples`, a command begins with `$ `, and goes on after a backslash or through a here-document.
COMMAND = re.compile(r"""^\$ (?P<command>(?:.*\\\n)*(?:.*(?<!<)<<-? *['"]?(?P<end>\w+).*\n(?:.*\n)*?(?P=end)$|.*))""", re.MULTILINE)


def render(source: str, *_arguments: object, **_options: object) -> str:
    """The copy button copies `data-copy`, which has the commands without their prompts and output."""
    parts = []
    position = 0
    for found in COMMAND.finditer(source):
        command = highlight(found["command"], BashLexer(), HtmlFormatter(nowrap=True)).rstrip("\n")
        parts += [html.escape(source[position:found.start()]), f'<span class="gp">$ </span>{command}']
        position = found.end()
    parts.append(html.escape(source[position:]))
    commands = html.escape("\n".join(found["command"] for found in COMMAND.finditer(source)))
    return f'<div class="language-console highlight"><pre><code data-copy="{commands}">{"".join(parts)}</code></pre></div>'
