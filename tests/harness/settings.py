# SPDX-License-Identifier: Apache-2.0
"""Reads the members' live options."""

from harness.console_api import send


def read_settings(node, headers=None):
    """Returns the response of ListSettings, with `settings` as a dictionary by name. The node must not use TLS."""
    reply = send(node.endpoint, "/v3/keyway/settings/list", {}, headers)
    if reply.status != 200:
        raise ValueError(f"ListSettings failed with status {reply.status}: {reply.body}")
    return {**reply.json, "settings": {each["name"]: each for each in reply.json.get("settings", [])}}


def read_values(node, name, headers=None):
    """Returns the value and the source of an option on each member that reports it, by the member's name."""
    listed = read_settings(node, headers)
    names = {member["ID"]: member.get("name") for member in listed["members"]}
    return {
        names[each["member_id"]]: (each.get("value"), each.get("source"))
        for each in listed["settings"].get(name, {}).get("members", [])
    }
