#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that no function has more than 70 lines and no class more than 25 data members.

It reads the layout that clang-format gives to all sources, instead of the language: a block begins at the
last line before its closing brace that has the same indentation.
"""

import pathlib
import re
import sys

LINES_MAX = 70
MEMBERS_MAX = 25

# What is larger, how large it may be, and why.
LOOP = "an event loop: the one object of its thread, with all that it owns"
TABLE = "a table: one entry a line"
LARGER = {
    "kernel/raft/raft.h Raft": (56, "figure 2 of the Raft paper, with its extensions"),
    "kernel/mvcc/range_scan.h RangeScan": (31, "what was asked for, how far it is, what it has found"),
    "plugins/api-etcd/sockets/io_thread.h IoThread": (49, LOOP),
    "plugins/api-etcd/sockets/connection.h Connection": (36, "a socket, its TLS session, both directions"),
    "plugins/api-etcd/http2/stream.h Stream": (36, "a request, its answer, and what ends them"),
    "plugins/api-etcd/tests/fake_kernel.h FakeKernel": (37, "a whole kernel as a toy"),
    "plugins/api-etcd/tests/fake_kernel.cc FakeKernel::FakeKernel": (174, TABLE),
    "plugins/transport-grpc/io.h Io": (39, LOOP),
    "plugins/transport-tcp/io.h Io": (37, LOOP),
    "plugins/transport-tcp/dialer.h Dialer": (29, "the peer, the round and the connection, in this order"),
    "sdk/include/keyway/kernel.h kw_reply": (31, "an ABI struct, which can only grow"),
    "sdk/include/keyway/kernel.h kw_snapshot": (28, "an ABI struct, which can only grow"),
    "sdk/include/keyway/etcd_error.h *kw_find_etcd_error": (80, TABLE),
}

SUFFIXES = {".h", ".hpp", ".c", ".cc", ".cpp"}
IGNORED = re.compile(r'R"(\w*)\(.*?\)\1"|/\*.*?\*/|//[^\n]*|^ *#[^\n]*(?:\\\n[^\n]*)*', re.S | re.M)
TYPE = re.compile(r"(?:typedef )?(?:class|struct|union)\b(?: alignas\([^)]*\))?(?: \[\[\w+\]\])? ?(\w*)")
NO_MEMBER = re.compile(
    r"(using|typedef|friend|static\w*|template|enum|public|private|protected)\b"
    r"|(class|struct|union) \w+;|KW_|.*\boperator\b"
)


def indent_of(line):
    return len(line) - len(line.lstrip())


def blocks(lines):
    """The first and the last line of each, with what the last one says."""
    last_at = {}  # By indentation.
    for number, line in enumerate(lines):
        if not line.strip():
            continue
        indent = indent_of(line)
        if line.startswith("}", indent) and indent in last_at:
            yield last_at[indent], number, line.strip()
        last_at[indent] = number


def without(nested, text):
    while (plain := re.sub(nested, "", text)) != text:
        text = plain
    return text


def members_of(statement):
    """How many data members a declaration adds to a class."""
    if NO_MEMBER.match(statement):
        return 0
    statement = without(r"<[^<>]*>", statement)
    declared = re.split(r" = |\{", statement)[0]
    if re.match(r"[^(]*\(\*\w+\)\(", declared):
        return 1
    if "(" in re.sub(r"\b([A-Z_]{3,}|alignas)\([^()]*\)", "", declared):
        return 0
    return 1 + without(r"\([^(){}]*\)|\{[^(){}]*\}", statement).count(",")


def count_members(lines):
    """Of a class whose lines these are."""
    indent = indent_of(lines[0]) + 2
    begin = next(number for number, line in enumerate(lines) if line.rstrip().endswith("{")) + 1
    count, statement, is_type = 0, "", False
    for line in lines[begin:-1]:
        text = line.strip()
        if not text or (not statement and indent_of(line) != indent):
            continue
        if not statement and text.startswith("}"):  # Of a nested type: "} name_;".
            count += members_of("int " + text[1:]) if is_type and text[1:] not in ("", ";") else 0
            continue
        statement += (" " if statement else "") + text
        if text[-1] not in ";{}:":
            continue
        is_type = bool(TYPE.match(statement)) and text[-1] == "{"
        count += 0 if is_type or text[-1] == ":" else members_of(statement)
        statement = ""
    return count


def look(path, source):
    """Yields (place, name, size, limit) of what is too large."""
    lines = IGNORED.sub(lambda match: "\n" * match.group().count("\n"), source).split("\n")
    for first, last, end in blocks(lines):
        head = lines[first].strip()
        if end == "}" and last - first >= LINES_MAX:
            yield f"{path}:{first + 1}", re.split(r"\(", head)[0].split(" ")[-1], last - first + 1, LINES_MAX
        found = TYPE.match(head)
        if found and end.endswith(";"):
            count = count_members(lines[first : last + 1])
            if count > MEMBERS_MAX:
                yield f"{path}:{first + 1}", found.group(1), count, MEMBERS_MAX


def main():
    root = pathlib.Path(sys.argv[1])
    faults, unused = [], dict(LARGER)
    for top in ("kernel", "host", "lib", "plugins", "sdk", "tools"):
        for file in sorted((root / top).rglob("*")):
            path = file.relative_to(root).as_posix()
            if file.suffix not in SUFFIXES or not file.is_file():
                continue
            for place, name, size, limit in look(path, file.read_text(errors="replace")):
                allowed, _ = LARGER.get(f"{path} {name}", (limit, ""))
                unused.pop(f"{path} {name}", None)
                if size > allowed:
                    what = "lines" if limit == LINES_MAX else "data members"
                    faults.append(f"{place}: {name} has {size} {what}, and may have {allowed}")
    # The check itself must be able to fail.
    probe = "class A {\n  int a_ = f(1, 2), b_;\n" + "  B<int, int> c_;\n" * 24 + "  int Get() const;\n};\n"
    probe += "void A::Run(int a,\n            int b) {\n" + "  a = b;\n" * 68 + "}\n"
    if [size for _, _, size, _ in look("probe", probe)] != [26, 71]:
        sys.exit("the check does not work: a planted fault was not found")
    faults += [f"{name} is not larger than others any more: take it out of the list" for name in unused]
    if faults:
        faults.append("Split it by what belongs together. Exceptions: tests/arch/sizes_test.py")
        sys.exit("\n".join(faults))
    print("all functions and classes are small, or have a reason")


main()
