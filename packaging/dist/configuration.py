# SPDX-License-Identifier: Apache-2.0
"""Reads and validates the shipped configuration, without access to the places that it names.

`keywayd --check-config` opens the files of a configuration, and lets each plugin examine its options. It therefore gets a
copy in which stand-ins replace all paths, and all free-form options of third-party plugins.
"""

import contextlib
import dataclasses
import errno
import json
import os
import pathlib
import re
import secrets
import subprocess
import tempfile
import tomllib
from collections.abc import Iterator
from typing import Any

import elf
from spec import Refused, Spec, parse_toml, read_text

Table = dict[str, Any]
Address = tuple[str | int, ...]  # The keys and indexes that lead to a value.

KINDS = ("auth", "storage", "log", "transport", "metrics", "observer", "http", "admission", "api", "backup")
DEFAULT_PLUGINS = {
    "auth": "auth-password",
    "storage": "storage-lmdb",
    "log": "log-segmented",
    "transport": "transport-tcp",
    "backup": "backup",
    "encryption": "encryption",
}
# Values of these types can name anything. A plugin's schema does not say what.
FREE_FORM_TYPES = ("string", "strings", "secret", "path")
# Keyway's own options that name a local place, besides those that end in _file.
PATH_OPTIONS = ("dir", "data_dir", "syslog_socket", "to", "restore_from")
COMMENT_OR_STRING = re.compile(
    r'''#[^\n]*|"""(?:\\.|[^\\])*?"{3,5}|'{3}.*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*\'''', re.DOTALL
)


@dataclasses.dataclass
class Section:
    """A section that selects a plugin. `kind` is the top-level name, also for a wrapper."""

    kind: str
    label: str  # The name in keywayd's messages.
    address: Address
    plugin: str
    options: Table


def read(file: pathlib.Path) -> tuple[str, Table]:
    try:
        text = read_text(file)
        return text, parse_toml(text)
    except Refused as reason:
        raise Refused(f"{file}: {reason}") from reason


def list_sections(config: Table) -> Iterator[Section]:
    """Yields the written plugin sections, each followed by its wrappers. keywayd reports malformed ones."""
    for kind in (*KINDS, "encryption"):
        value = config.get(kind, [])
        tables = enumerate(value) if isinstance(value, list) else [(None, value)]
        for index, first in tables:
            table, label = first, kind
            address: Address = (kind,) if index is None else (kind, index)
            plugin = table.get("plugin", DEFAULT_PLUGINS.get(kind)) if isinstance(table, dict) else None
            while isinstance(plugin, str):
                yield Section(kind, label, address, plugin, table)
                table, label, address = table.get("wrapper"), f"{label}.wrapper", (*address, "wrapper")
                plugin = table.get("plugin") if isinstance(table, dict) else None


def list_strings(value: object, address: Address = ()) -> Iterator[tuple[Address, str]]:
    if isinstance(value, str):
        yield address, value
    elif isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from list_strings(item, (*address, key))


def join_keys(address: Address) -> str:
    return ".".join(key for key in address if isinstance(key, str))


def replace_strings(text: str, replacements: dict[Address, str]) -> str:
    """Returns the TOML text with other values. Every line keeps its number, for the error messages."""
    marker = secrets.token_hex(16)
    for token in reversed(list(COMMENT_OR_STRING.finditer(text))):
        if token[0].startswith("#"):
            continue
        before, after = text[: token.start()], text[token.end() :]
        # Only the parser can tell which value a string is. A quoted key is none, and may not parse once changed.
        with contextlib.suppress(tomllib.TOMLDecodeError):
            for address, value in list_strings(tomllib.loads(f'{before}"{marker}"{after}')):
                if value == marker and address in replacements:
                    quoted = json.dumps(replacements[address], ensure_ascii=False).replace("\x7f", "\\u007f")
                    text = before + '"""' + "\\\n" * token[0].count("\n") + quoted[1:] + '""' + after
    if not replacements.items() <= dict(list_strings(tomllib.loads(text))).items():
        raise Refused("cannot replace the paths in a copy of the configuration: write them as plain strings")
    return text


def list_foreign_sections(spec: Spec, config: Table) -> list[Section]:
    foreign = {plugin.id for plugin in spec.plugins if plugin.file}
    return [one for one in list_sections(config) if one.plugin in foreign and one.kind != "encryption"]


def list_free_form_options(spec: Spec, plugin: str) -> dict[str, Table]:
    return {field["key"]: field for field in spec.schemas[plugin] if field["type"] in FREE_FORM_TYPES}


def find_places(spec: Spec, config: Table) -> tuple[dict[Address, str], dict[Address, str]]:
    """Returns the paths in Keyway's own options, and the free-form values of third-party plugins."""
    paths, foreign = {}, {}
    for address, value in list_strings(config):
        key = join_keys(address).rpartition(".")[2]
        is_url = key in ("to", "restore_from") and re.match(r"[^/]*:/", value)
        is_member = address[:2] == ("cluster", "members")
        if value and (key in PATH_OPTIONS or key.endswith("_file")) and not is_url and not is_member:
            paths[address] = value
    for section in list_foreign_sections(spec, config):
        free_form = list_free_form_options(spec, section.plugin)
        for address, value in list_strings(section.options):
            if value and join_keys(address) in free_form and address != ("dir",):
                foreign[*section.address, *address] = value
    return {address: value for address, value in paths.items() if address not in foreign}, foreign


def is_well_formed(field: Table, options: Table) -> bool:
    """Returns whether a free-form option has a value of its type, or a default."""
    value: Any = options
    for key in field["key"].split("."):
        value = value.get(key) if isinstance(value, dict) else None
    if value is None:
        return field["default"] is not None
    items = value if field["type"] == "strings" else [value]
    return isinstance(items, list) and all(isinstance(item, str) for item in items)


def is_about_foreign_stand_in(spec: Spec, config: Table, message: str) -> bool:
    """Returns whether a third-party plugin may have rejected a stand-in, or missed a file of the members."""
    subject = re.sub(r"\[\d+\]", "", message.partition(": ")[0])
    for section in list_foreign_sections(spec, config):
        free_form = list_free_form_options(spec, section.plugin)
        keys = [key for key, field in free_form.items() if is_well_formed(field, section.options)]
        if keys and subject in (section.label, *(f"{section.label}.{key}" for key in keys)):
            return True
    return False


def list_member_variables(config: Table) -> dict[str, str]:
    """Returns a stand-in for the node's name, which the members of a shared file get from the environment."""
    node, cluster = config.get("node", {}), config.get("cluster")
    members = cluster.get("members") if isinstance(cluster, dict) else None
    if isinstance(node, dict) and "name" not in node and isinstance(members, dict) and members:
        return {"KEYWAY_NODE_NAME": next(iter(members))}
    return {}


def refuse_plugin_paths(file: pathlib.Path, config: Table) -> None:
    for section in list_sections(config):
        if "/" in section.plugin:
            raise Refused(
                f"{file} [{section.label}] plugin = {section.plugin!r} is a path on the build machine: set it "
                "as the file of a [[plugin]], and refer to the plugin by its id in the configuration"
            )


def check(spec: Spec, root: pathlib.Path, file: pathlib.Path) -> list[str]:
    """Validates the file with the plugins of the distribution. Returns one line for each thing that was left unchecked."""
    text, config = read(file)
    refuse_plugin_paths(file, config)
    paths, foreign = find_places(spec, config)
    variables = list_member_variables(config)
    with tempfile.TemporaryDirectory() as folder:
        absent, copy = f"{folder}/on-members", pathlib.Path(folder, "keyway.toml")
        # Equal and nested paths stay so, and no path can climb out of the folder.
        stand_ins = {address: absent + os.path.normpath(f"/./{path}") for address, path in paths.items()}
        for address, value in foreign.items():
            scheme = re.match(r"\w+://", value)  # The node itself reads from a URL whether it needs TLS.
            stand_ins[address] = f"{scheme[0]}127.0.0.1:0" if scheme else f"{absent}/value"
        copy.write_text(replace_strings(text, stand_ins), encoding="utf-8")
        command = [f"{root.absolute()}/bin/keywayd", "--check-config", f"--config={copy}"]
        environment = elf.isolate_environment(folder) | variables
        done = subprocess.run(
            command, capture_output=True, text=True, cwd=folder, env=environment, check=False
        )

    errors, skips_ports = [], False
    for line in done.stderr.splitlines() if done.returncode != 0 else []:
        message = line.partition(": ")[2]
        is_absent = absent in message and os.strerror(errno.ENOENT) in message
        if is_absent or is_about_foreign_stand_in(spec, config, message):
            # keywayd compares the URLs after it has loaded the plugins, and before it reads its own files.
            skips_ports |= not message.startswith(("cluster.", "encryption.", "warning: "))
        elif not message.startswith("warning: "):
            shown = line.replace(str(copy), str(file)).replace(absent, "")
            errors.append(shown.replace(f"{root.resolve()}/", "").replace(f"{root}/", ""))
    if errors:
        raise Refused(
            "the configuration does not fit the plugins: correct it, or add a [[plugin]] for each missing plugin\n"
            + "\n".join(errors)
        )
    if done.returncode != 0 and (done.returncode != 2 or not done.stderr):
        raise Refused(f"keywayd --check-config failed with status {done.returncode}: {done.stderr}")
    return describe_unchecked(paths, foreign, variables, skips_ports)


def describe_unchecked(
    paths: dict[Address, str], foreign: dict[Address, str], variables: dict[str, str], skips_ports: bool
) -> list[str]:
    groups = {
        "the files and directories in": list(paths),
        "the relative paths, which depend on a member's working directory, in": [
            address for address, path in paths.items() if not path.startswith("/")
        ],
        "the values of third-party plugins in": list(foreign),
    }
    lines = [
        f"{subject} {', '.join(dict.fromkeys(map(join_keys, addresses)))}"
        for subject, addresses in groups.items()
        if addresses
    ]
    lines += [f"the members' variable {name}, which the configuration needs" for name in variables]
    if skips_ports:
        lines.append(
            "whether client and peer ports conflict, because a plugin needs the members' files first"
        )
    return lines


def read_default(field: Table) -> Any:
    """Returns the default of an option in a plugin's schema: a list, a string, or None."""
    if not (default := field["default"]):
        return None
    return tomllib.loads(f"value = {default}")["value"] if field["type"] == "strings" else default.strip('"')


def read_with_listen_defaults(spec: Spec, file: pathlib.Path) -> Table:
    """Returns the configuration with the addresses on which its plugins listen by default."""
    config = read(file)[1]
    for section in list_sections(config):
        for field in spec.schemas.get(section.plugin, []):
            if field["key"] in ("listen", "probe_listen") and field["default"]:
                section.options.setdefault(field["key"], read_default(field))
    return config
