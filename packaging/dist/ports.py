# SPDX-License-Identifier: Apache-2.0
"""Names the addresses on which a distribution's configuration listens."""

import re
from collections.abc import Iterator

import configuration
import image
from configuration import Table
from spec import Spec

# A plugin's schema does not mark its listeners, so the option's name decides.
LISTENER_KEY = re.compile(r"(.*[_.])?(listen|bind)(_(urls?|addr|address|addresses|port))?|(.*\.)?port")


def list_values(value: object) -> list[str]:
    return [str(item) for item in (value if isinstance(value, list) else [value]) if item]


def list_peer_listeners(spec: Spec, config: Table) -> Iterator[tuple[str, str]]:
    transport = config.get("transport", {})
    plugin = transport.get("plugin", configuration.DEFAULT_PLUGINS["transport"])
    if plugin not in spec.schemas or transport.get("listen_urls"):
        return
    own_name = config.get("node", {}).get("name")
    for name, urls in config.get("cluster", {}).get("members", {}).items():
        if own_name in (None, name):  # The members of a shared file get their names from the environment.
            yield from ((url, f"{plugin}, the peer URL of the member {name}") for url in list_values(urls))


def list_listeners(spec: Spec, config: Table) -> list[tuple[str, str]]:
    """Returns each address with its plugin and option. `config` must be valid."""
    found = []
    for section in configuration.list_sections(config):
        fields = spec.schemas.get(section.plugin, [])
        values = {
            field["key"]: configuration.read_default(field)
            for field in fields
            if LISTENER_KEY.fullmatch(field["key"])
        }
        values |= flatten(section.options)
        for key in filter(LISTENER_KEY.fullmatch, values):
            if not key.startswith("wrapper.") and not isinstance(values[key], bool):
                found += [
                    (address, f"{section.plugin}, option {key}") for address in list_values(values[key])
                ]
    return [*found, *list_peer_listeners(spec, config)]


def flatten(table: Table, prefix: str = "") -> Table:
    flat: Table = {}
    for key, value in table.items():
        flat |= flatten(value, f"{prefix}{key}.") if isinstance(value, dict) else {prefix + key: value}
    return flat


def describe(spec: Spec, config: Table) -> list[str]:
    return [f"{address}: {owner}" for address, owner in list_listeners(spec, config)] or ["none"]


def describe_opened(spec: Spec, opened: Table) -> list[str]:
    """Describes the listeners of the image, and marks those that stay on the loopback."""
    note = " (reachable only inside the container)"
    return [
        f"{address}: {owner}{note if image.LOOPBACK.match(address) else ''}"
        for address, owner in list_listeners(spec, opened)
    ] or ["none"]
