# SPDX-License-Identifier: Apache-2.0
"""Extracts commands and configuration examples from the manual's pages."""

import dataclasses
import re
import textwrap

from harness import paths

FENCE = re.compile(r"(?ms)^( *)```(\w*)\n(.*?)^\1```$")


@dataclasses.dataclass
class Step:
    """A command. `output` has the lines that a console block shows, and is None in an sh block."""

    command: str
    output: list[str] | None


def read_page(name: str) -> str:
    """Returns a page by its path in the repository. `PAGE#Heading` selects one section."""
    path, _, heading = name.partition("#")
    text = (paths.ROOT / path).read_text()
    if not heading:
        return text
    section = re.search(rf"(?ms)^## {re.escape(heading)}\n.*?(?=^## |\Z)", text)
    assert section, f"{path} has no section {heading!r}"
    return section[0]


def read_blocks(name: str, *languages: str) -> list[str]:
    blocks = FENCE.findall(read_page(name))
    return [textwrap.dedent(body) for _, language, body in blocks if language in languages]


def read_steps(name: str) -> list[Step]:
    """Returns the commands of all sh and console blocks, in order, with continuation lines joined."""
    steps: list[Step] = []
    for block in read_blocks(name, "sh", "console"):
        lines = re.sub(r" *\\\n *", " ", block).splitlines()
        if not block.startswith("$ "):
            steps += [Step(line, None) for line in lines if line and not line.startswith("#")]
            continue
        output: list[str] = []
        for line in lines:
            if line.startswith("$ "):
                output = []
                steps.append(Step(line[2:], output))
            else:
                output.append(line)
    return steps


def read_commands(name: str) -> list[str]:
    return [step.command for step in read_steps(name)]
