# SPDX-License-Identifier: Apache-2.0
"""Finds calls and initializer lists in C++ source text.

This is a tokenizer with bracket matching, not a parser. It sees what is written literally, and it does not expand
macros or constants.
"""

import dataclasses
import pathlib
import re
from collections.abc import Iterator

TOKEN = re.compile(
    r"""(?P<comment>//[^\n]*|/\*.*?\*/)
      | R"(?P<delimiter>\w*)\((?P<raw>.*?)\)(?P=delimiter)"
      | "(?P<string>(?:[^"\\\n]|\\.)*)"
      | (?P<other>\d[\w'.]*|\w+|'(?:[^'\\]|\\.)+'|[^\s\\])""",
    re.DOTALL | re.VERBOSE,
)
OPENING, CLOSING = ("(", "{", "["), (")", "}", "]")


class Literal(str):
    """The value of a string literal. Every other token is a plain str."""

    __slots__ = ()


Tokens = list[str]


@dataclasses.dataclass
class Call:
    name: str
    arguments: list[Tokens]


def is_symbol(token: str, *symbols: str) -> bool:
    return token in symbols and not isinstance(token, Literal)


def tokenize(text: str) -> Tokens:
    """Drops comments, and joins adjacent string literals as the compiler does."""
    tokens: Tokens = []
    for match in TOKEN.finditer(text):
        if match["other"] is not None:
            tokens.append(match["other"])
        elif match["comment"] is None:
            value = match["raw"] or re.sub(r"""\\(["'\\])""", r"\1", match["string"] or "")
            if tokens and isinstance(tokens[-1], Literal):
                value = tokens.pop() + value
            tokens.append(Literal(value))
    return tokens


def split_group(tokens: Tokens, opening: int) -> list[Tokens]:
    """Returns the comma-separated items between the bracket at index `opening` and its partner."""
    items: list[Tokens] = [[]]
    depth = 0
    for index in range(opening + 1, len(tokens)):
        token = tokens[index]
        depth += is_symbol(token, *OPENING) - is_symbol(token, *CLOSING)
        if depth < 0:
            break
        if depth == 0 and is_symbol(token, ","):
            items.append([])
        else:
            items[-1].append(token)
    return [item for item in items if item]


def literals(tokens: Tokens) -> list[str]:
    return [str(token) for token in tokens if isinstance(token, Literal)]


def find_symbols(tokens: Tokens, *symbols: str) -> list[int]:
    """Returns the index of each token that is one of the symbols."""
    wanted = set(symbols)
    return [index for index, token in enumerate(tokens) if token in wanted and not isinstance(token, Literal)]


def find_calls(tokens: Tokens, *names: str) -> Iterator[Call]:
    for index in find_symbols(tokens[:-1], *names):
        if is_symbol(tokens[index + 1], "("):
            yield Call(tokens[index], split_group(tokens, index + 1))


def find_declarations(tokens: Tokens, *types: str) -> Iterator[Call]:
    """Yields the constructor call of each declaration of the form `Type name(arguments)`."""
    for index in find_symbols(tokens[:-2], *types):
        if tokens[index + 1].isidentifier() and is_symbol(tokens[index + 2], "("):
            yield Call(tokens[index], split_group(tokens, index + 2))


def list_rows(tokens: Tokens, opening: int) -> list[list[Tokens]]:
    """Returns the fields of each `{...}` row in the initializer list that opens at index `opening`."""
    return [split_group(row, 0) for row in split_group(tokens, opening) if is_symbol(row[0], "{")]


def find_tables(tokens: Tokens, element_type: str) -> dict[str, list[list[Tokens]]]:
    """Returns the rows of each `element_type NAME[] = {...}`, by NAME."""
    return {
        tokens[index + 1]: list_rows(tokens, index + 5)
        for index, token in enumerate(tokens)
        if token == element_type and tokens[index + 2 : index + 6] == ["[", "]", "=", "{"]
    }


def read_sources(root: pathlib.Path, *folders: str) -> dict[pathlib.Path, Tokens]:
    """Returns the tokens of the product's C++ files in the folders, by path relative to `root`."""
    sources = {}
    for folder in folders:
        for path in sorted((root / folder).rglob("*")):
            relative = path.relative_to(root)
            is_test = re.search(r"(^|[/_])(tests?|testing|fixtures|bench|fuzz)([/_.]|$)", str(relative))
            if path.suffix in (".cc", ".h", ".hpp") and not is_test:
                sources[relative] = tokenize(path.read_text(encoding="utf-8"))
    return sources
