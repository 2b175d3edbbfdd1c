# SPDX-License-Identifier: Apache-2.0
"""The public interface, as plain data."""

import dataclasses


@dataclasses.dataclass
class Flag:
    name: str  # With its dashes.
    help: str
    short: str = ""
    value: str = ""  # The placeholder of its value, such as NUMBER.
    default: str = ""


@dataclasses.dataclass
class Command:
    path: str  # For example "keywayctl member add".
    summary: str
    usage: str
    explanation: str
    flags: list[Flag]
    is_group: bool = False


@dataclasses.dataclass
class Option:
    key: str
    type: str
    default: str | None  # None means that the option is required.
    help: str
    is_set_by_node: bool = False
    live: str = ""  # "cluster" if it may be a cluster setting, "reload" if only a reload changes it.


@dataclasses.dataclass
class Metric:
    type: str
    help: str
    sources: set[str]


@dataclasses.dataclass
class Event:
    levels: set[str] = dataclasses.field(default_factory=set)
    fields: list[str] = dataclasses.field(default_factory=list)
    sources: set[str] = dataclasses.field(default_factory=set)


@dataclasses.dataclass
class Interface:
    commands: list[Command]
    global_flags: list[Flag]
    server_flags: list[Flag]
    etcd_flags: list[Flag]
    old_etcd_flags: list[str]  # The launcher accepts these, but its help omits them.
    kernel_options: dict[str, list[Option]]  # By section.
    plugin_options: dict[str, list[Option]]  # By plugin ID.
    plugin_sections: list[str]
    rpcs: set[str]
    routes: set[str]
    metrics: dict[str, Metric]
    events: dict[str, Event]
    exit_codes: dict[str, set[int]]  # By program.
