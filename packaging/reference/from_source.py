# SPDX-License-Identifier: Apache-2.0
"""Reads the parts of the interface that no program lists. Each name must be a string literal where it is used."""

import pathlib
import re
from collections.abc import Iterator

from .cpp_source import (
    Call,
    Tokens,
    find_calls,
    find_declarations,
    find_tables,
    list_rows,
    literals,
    split_group,
)
from .model import Event, Flag, Metric, Option

Sources = dict[pathlib.Path, Tokens]

METRIC_NAME = re.compile(r"[a-z]+(_[a-z0-9]+)+")
METRIC_TYPES = {
    **{name: name.lower() for name in ("Counter", "Gauge", "Histogram")},
    **{f"KW_METRIC_{name.upper()}": name for name in ("counter", "gauge", "histogram")},
}
LEVELS = {
    **{name: name.lower() for name in ("Debug", "Info", "Warn", "Error")},
    **{f"KW_LOG_{name.upper()}": name for name in ("debug", "info", "warn", "error")},
}
SERVER_FOLDERS = ("kernel", "host", "tools/daemon")  # The sources of keywayd.


def tokens_below(sources: Sources, folder: str) -> Tokens:
    return [token for path, tokens in sources.items() if path.is_relative_to(folder) for token in tokens]


def component_of(path: pathlib.Path) -> str:
    """Returns the plugin that a file belongs to, or "kernel"."""
    if any(path.is_relative_to(folder) for folder in SERVER_FOLDERS):
        return "kernel"
    return path.parts[1] if path.parts[0] == "plugins" else "any plugin"


def read_server_flags(sources: Sources) -> list[Flag]:
    # The layout of `keywayd --help` depends on the version of CLI11, so the flags are read from the source.
    return [
        Flag(
            literals(call.arguments[0])[0],
            "".join(literals(call.arguments[-1])),
            value="VALUE" if call.name == "add_option" else "",
        )
        for call in find_calls(tokens_below(sources, "tools/daemon"), "add_flag", "add_option")
    ]


def read_etcd_flag_names(sources: Sources) -> set[str]:
    tables = find_tables(tokens_below(sources, "tools/etcd"), "Flag")
    return {f"--{row[0][0]}" for rows in tables.values() for row in rows}


def find_definition(tokens: Tokens, array: str) -> int:
    return next(index for index in range(len(tokens)) if tokens[index : index + 4] == [array, "[", "]", "="])


def read_kernel_options(sources: Sources) -> dict[str, list[Option]]:
    tokens = tokens_below(sources, "host/config")
    fields = find_tables(tokens, "kw_config_field")
    schemas = find_tables(tokens, "KernelSchema")["kKernelSchemas"]
    tables = {str(section[0]): table[0] for section, table in schemas} | {"transport": "kTransportFields"}
    live = {
        item[0]: "cluster"
        for item in split_group(tokens, tokens.index("{", find_definition(tokens, "kLiveOptions")))
    }
    return {
        section: [
            Option(
                key[0],
                kind[0],
                None if default == ["nullptr"] else default[0],
                doc[0],
                live=live.get(f"{section}.{key[0]}", ""),
            )
            for key, kind, default, doc in fields[table]
        ]
        for section, table in tables.items()
    }


def read_plugin_sections(sources: Sources) -> list[str]:
    return [
        row[0][0] for row in find_tables(tokens_below(sources, "host/config"), "PluginKind")["kPluginKinds"]
    ]


def read_rpcs(sources: Sources) -> set[str]:
    rpcs = set()
    for call in find_calls(tokens_below(sources, "plugins/api-etcd"), "RPC", "RPC_AS"):
        texts = [text for argument in call.arguments for text in literals(argument)]
        if texts:
            rpcs.add(f"{texts[0]}/{call.arguments[0][0]}" if call.name == "RPC" else f"{texts[1]}/{texts[0]}")
    return rpcs


def read_routes(sources: Sources) -> set[str]:
    texts = literals(tokens_below(sources, "plugins/api-etcd"))
    paths = {text for text in texts if re.fullmatch(r"/[a-z][a-z0-9/_-]*", text)}
    return {path for path in paths if not path.startswith(("/proc/", "/dev/", "/sys/", "/usr/"))}


def describe_metrics(call: Call) -> Iterator[tuple[str, str, str]]:
    """Yields the name, type and help of each metric that a call registers. A `?:` may choose between several."""
    words = [call.name, *(argument[0] for argument in call.arguments)]
    types = [METRIC_TYPES[word] for word in words if word in METRIC_TYPES]
    texts = [found for argument in call.arguments if (found := literals(argument))]
    if not types or len(texts) < 2:
        return
    for index, name in enumerate(texts[0]):
        if METRIC_NAME.fullmatch(name):
            yield name, types[0], texts[1][min(index, len(texts[1]) - 1)]


def read_metrics(sources: Sources) -> dict[str, Metric]:
    metrics: dict[str, Metric] = {}
    for path, tokens in sources.items():
        types = ("Counter", "Gauge", "Histogram")
        for call in [*find_calls(tokens, *types, "cell", "Add"), *find_declarations(tokens, *types)]:
            for name, kind, help_text in describe_metrics(call):
                metric = metrics.setdefault(name, Metric(kind, help_text, set()))
                metric.help = metric.help or help_text
                metric.sources.add(component_of(path))
    return metrics


def describe_events(call: Call) -> Iterator[tuple[str, list[str], list[str]]]:
    """Yields the name, levels and fields of each event that a call logs. A `?:` may choose between several."""
    # The forms are Log(logger, level, event, fields), Write(level, event, fields) and Warn(event, fields).
    arguments = {"Log": call.arguments[1:], "Write": call.arguments}.get(
        call.name, [[call.name], *call.arguments]
    )
    has_fields = len(arguments) == 3 and arguments[2][0] == "{"
    if not has_fields and (len(arguments) != 2 or call.name == "Write"):
        return
    names = [name for name in literals(arguments[1]) if re.fullmatch(r"[a-z][a-zA-Z0-9_ ;-]*", name)]
    # A level that is computed elsewhere is a warning or an error.
    levels = [LEVELS[token] for token in arguments[0] if token in LEVELS] or ["warn", "error"]
    fields = [key for row in list_rows(arguments[2], 0) for key in literals(row[0])] if has_fields else []
    for index, name in enumerate(names):
        yield name, [levels[index]] if len(levels) == len(names) else levels, fields


def read_events(sources: Sources) -> dict[str, Event]:
    # The launcher writes `etcd_flag` as a preformatted line.
    launcher = "".join(literals(tokens_below(sources, "tools/etcd")))
    events = {
        name: Event({"warn"}, ["hint"], {"etcd launcher"}) for name in re.findall(r'"msg":"(\w+)"', launcher)
    }
    for path, tokens in sources.items():
        if path.parent.as_posix() == "tools/etcd":  # Only its subfolders use the server's logger.
            continue
        for call in find_calls(tokens, "Log", "Write", "Debug", "Info", "Warn", "Error"):
            for name, levels, fields in describe_events(call):
                event = events.setdefault(name, Event())
                event.levels.update(levels)
                event.fields += [field for field in fields if field not in event.fields]
                event.sources.add(
                    "etcd launcher" if path.is_relative_to("tools/etcd") else component_of(path)
                )
    return events


def read_exit_codes(sources: Sources, context_header: Tokens) -> dict[str, set[int]]:
    server_tokens = (token for folder in SERVER_FOLDERS for token in tokens_below(sources, folder))
    server = re.findall(r"\bkExit\w+ = (\d+)", " ".join(server_tokens))
    enumerators = split_group(context_header, context_header.index("{", context_header.index("ExitCode")))
    return {"keywayd": set(map(int, server)), "keywayctl": {int(each[-1]) for each in enumerators}}
