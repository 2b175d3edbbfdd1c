# SPDX-License-Identifier: Apache-2.0
"""Reads the parts of the interface that the built programs report about themselves."""

import json
import pathlib
import re
import subprocess

from .model import Command, Flag, Option

FLAG_LINE = re.compile(r"^ +(?:(-\w), )?(--[\w-]+)(?:=(\w+))? +(.*?)(?: \(default (.*)\))?$", re.MULTILINE)
COMMAND_LIST = re.compile(r"\n(?:[\w ]+ c|C)ommands:\n((?:  .*\n)+)")
ETCD_FLAG = re.compile(r"^  (--[\w-]+)(?: '(.*)')?\n((?:    .*\n)*)", re.MULTILINE)


def run(*command: str | pathlib.Path) -> str:
    # The environment is empty, so that variables such as ETCDCTL_WRITE_OUT cannot change the output.
    return subprocess.run(
        command, env={}, capture_output=True, encoding="utf-8", check=True, timeout=60
    ).stdout


def parse_flags(text: str) -> list[Flag]:
    return [
        Flag(name, help_text, short, value, default)
        for short, name, value, help_text, default in FLAG_LINE.findall(text)
    ]


def read_commands(keywayctl: pathlib.Path, words: tuple[str, ...] = ()) -> list[Command]:
    """Returns the command that `words` names, followed by all commands below it."""
    text, _, flags = run(keywayctl, *words, "--help").partition("\nFlags:\n")
    listing = "".join(COMMAND_LIST.findall(text))
    text = COMMAND_LIST.sub("", text)
    summary, _, text = text.partition("\n\nUsage:\n")
    usage, _, explanation = text.partition("\n")
    names = re.findall(r"^  (\S+)", listing, re.MULTILINE)
    path = " ".join(["keywayctl", *words])
    commands = [
        Command(path, summary, usage.strip(), explanation.strip("\n"), parse_flags(flags), bool(names))
    ]
    for name in names:
        commands += read_commands(keywayctl, (*words, name))
    return commands


def read_global_flags(keywayctl: pathlib.Path) -> list[Flag]:
    return parse_flags(run(keywayctl, "options"))


def read_etcd_flags(launcher: pathlib.Path) -> list[Flag]:
    return [
        Flag(name, " ".join(help_text.split()), default=default)
        for name, default, help_text in ETCD_FLAG.findall(run(launcher, "--help"))
    ]


def read_plugin_options(keywayctl: pathlib.Path, libraries: list[pathlib.Path]) -> dict[str, list[Option]]:
    options = {}
    for library in libraries:
        for plugin in json.loads(run(keywayctl, "plugin", "inspect", "--load", library, "-w", "json"))[
            "plugins"
        ]:
            options[plugin["id"]] = [
                Option(
                    each["key"],
                    each["type"],
                    each["default"],
                    each["doc"],
                    each["given_by_host"],
                    each.get("live") or "",
                )
                for each in plugin["options"]
            ]
    return options
