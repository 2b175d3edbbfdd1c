#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Writes the man pages: man.py BUILD FOLDER

They are made from what is true already: the programs' own --help, and the reference pages
of the manual. Needs nothing but Python.
"""

import pathlib
import re
import subprocess
import sys
import tomllib

ROOT = pathlib.Path(__file__).resolve().parents[1]

SERVER = """
# DESCRIPTION
Runs one node of a Keyway cluster, a strongly consistent key-value store that serves etcd's v3 API. Its options are
in one file: see keyway.toml(5). The log goes to standard error.

The systemd unit is `keyway.service`. `journalctl -u keyway` shows its log. Add `-p warning` to see only warnings and errors.

# OPTIONS
```
{options}
```

# SIGNALS
On SIGTERM or SIGINT, the node transfers leadership and exits. On SIGHUP or `systemctl reload keyway`, it reads its
configuration file again and applies the live options. An invalid file changes nothing.

# EXIT STATUS
{exit_codes}

# ENVIRONMENT
`NOTIFY_SOCKET`: the socket on which the node tells the service manager that it is ready. See sd_notify(3).

# FILES
- `/etc/keyway/keyway.toml`: the configuration of the service.
- `/var/lib/keyway`: the data directory of the service.
- `/usr/lib/keyway/lib/keyway/plugins`: the plugins.
- `/usr/share/doc/keyway`: the manual. Start with `README.md`, or with `operate/troubleshooting.md` during an outage.
`examples` has example configurations.
- `/usr/lib/keyway/bin/etcd`: the launcher that accepts etcd's flags, which `--etcd-flags` also runs. Link to it where a
command must be named etcd.

# SEE ALSO
keyway.toml(5), keywayctl(1), keyway-etcd(8)
"""


def run(*command):
    return subprocess.run([str(word) for word in command], capture_output=True, text=True, check=True).stdout


def inline(text):
    """`code`, **strong**, *emphasis* and [links](...) in a line of Markdown."""
    text = re.sub(r"\[([^]]+)\]\([^)]*\)", r"\1", text)
    text = re.sub(r"\\([<*])", r"\1", text)
    text = text.replace("\\", "\\e").replace("-", "\\-")
    text = re.sub(r"`([^`]+)`|\*\*([^*]+)\*\*", lambda m: f"\\fB{m[1] or m[2]}\\fR", text)
    text = re.sub(r"(?<!\w)\*([^*\s][^*]*)\*(?!\w)", r"\\fI\1\\fR", text)
    return re.sub(r"^([.'])", r"\\&\1", text)


def verbatim(lines):
    escaped = (line.replace("\\", "\\e").replace("-", "\\-") for line in lines)
    return [".PP", ".nf", ".RS 2", *(re.sub(r"^([.'])", r"\\&\1", line) for line in escaped), ".RE", ".fi"]


def table(rows):
    """A row as an item: its first cell, then the others as sentences. Columns would not fit a terminal."""
    out = []
    for row in rows[2:]:  # The first two are the heading and the line below it.
        cells = [cell.strip() for cell in row.strip().strip("|").replace("\\|", "\0").split("|")]
        rest = "; ".join(cell.replace("\0", "|") for cell in cells[1:] if cell)
        out += [".TP", inline(cells[0]), inline(rest)]
    return out


def title(level, text):
    """Returns a section heading, or a subsection heading for the third level and below."""
    return f".SS {inline(text)}" if len(level) > 2 else ".SH " + text.upper().replace("-", "\\-")


def roff(markdown):
    """The Markdown of our own pages: headings, code, tables, lists and paragraphs."""
    out = []
    blocks = re.split(r"(```.*?```)|\n\n+|\n(?=[#-] |\d+\. )", markdown.strip(), flags=re.DOTALL)
    for block in filter(None, (block and block.strip("\n") for block in blocks)):
        lines = block.splitlines()
        heading = re.match(r"(#+) (.*)", lines[0])
        if block.startswith("```"):
            out += verbatim(lines[1:-1])
        elif lines[0].startswith("|"):
            out += table(lines)
        elif heading:
            out += [title(heading[1], heading[2]), *(inline(line) for line in lines[1:])]
        elif lines[0].startswith("- "):
            out += [".IP \\(bu 2", *(inline(line.strip()) for line in [lines[0][2:], *lines[1:]])]
        else:
            out += [".PP", *(inline(line.strip()) for line in lines)]
    return "\n".join(out) + "\n"


def page(folder, version, name, section, summary, synopsis, body):
    head = [f'.TH {name.upper()} {section} "" "keyway {version}" Keyway', ".SH NAME", f"{name} \\- {summary}"]
    if synopsis:
        head += [".SH SYNOPSIS", inline(synopsis)]
    (folder / f"{name}.{section}").write_text("\n".join(head) + "\n" + body)


def commands(program, path=()):
    """What --help says of a command and of all below it."""
    # `options` lists the flags of all commands.
    text = run(program, *path, *([] if path == ("options",) else ["--help"]))
    text = text.replace(str(program), program.name).rstrip()
    out = [f".SS {inline(' '.join([program.name, *path]))}"] if path else []
    out += verbatim(text.splitlines())
    below = "".join(re.findall(r"^(?:[\w ]+ c|C)ommands:\n((?:  .*\n?)+)", text, re.MULTILINE))
    for name in re.findall(r"^  (\w[\w-]*)", below, re.MULTILINE):
        out += commands(program, (*path, name))
    return out


def exit_codes():
    descriptions = tomllib.loads((ROOT / "packaging/reference/descriptions.toml").read_text())
    meanings = descriptions["exit-codes"]["keywayd"]
    return "\n".join(f"- {code}: {text}" for code, text in meanings.items() if code.isdigit())


def reference_page(name):
    """Returns a page of docs/reference as roff, without its title and HTML comments."""
    text = (ROOT / "docs/reference" / name).read_text().split("\n", 1)[1]
    return roff(re.sub(r"<!--.*-->", "", text))


def main():
    build, folder = pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(sys.argv[2])
    folder.mkdir(parents=True, exist_ok=True)
    server, tool = build / "bin/keywayd", build / "bin/keywayctl"
    version = run(server, "--version").split()[1]
    options = run(server, "--help").split("Options:\n")[1].rstrip()
    page(
        folder,
        version,
        "keywayd",
        8,
        "run a node of the Keyway key-value store",
        "`keywayd --config` *FILE*",
        roff(SERVER.format(options=options, exit_codes=exit_codes())),
    )
    page(
        folder,
        version,
        "keyway-etcd",
        8,
        "run a Keyway node configured with etcd's flags",
        "`keyway-etcd` [*flags*]",
        "\n".join([".SH FLAGS", *verbatim(run(build / "bin/keyway-etcd", "--help").splitlines())])
        + "\n.SH SEE ALSO\nkeywayd(8), /usr/share/doc/keyway/start/etcd-drop-in.md\n",
    )
    page(
        folder,
        version,
        "keywayctl",
        1,
        "manage a Keyway cluster and its keys",
        "`keywayctl` [*flags*] *command* [*arguments*]",
        ".SH COMMANDS\n"
        + "\n".join(commands(tool))
        + "\n.SH SEE ALSO\nkeywayd(8), keyway.toml(5), /usr/share/doc/keyway/README.md\n",
    )
    page(
        folder,
        version,
        "keyway.toml",
        5,
        "configuration file of a Keyway node",
        "",
        ".SH DESCRIPTION\n"
        + reference_page("configuration.md")
        + ".SH OPTIONS\n"
        + reference_page("options.md")
        + ".SH SEE ALSO\nkeywayd(8), keywayctl(1)\n",
    )


main()
