# SPDX-License-Identifier: Apache-2.0
"""Remembers the nodes that tests have started, so that a failure can show what became of them."""

import signal

LOG_LINES = 30
_final_states = {}  # By node. The value is None until the harness closes the node.


def note_start(node):
    _final_states[node] = None


def note_close(node):
    """Records the node's state before the harness kills it."""
    if node in _final_states and _final_states[node] is None:
        _final_states[node] = describe_state(node)


def list_running_nodes():
    return [node for node in list(_final_states) if node.alive()]


def forget_closed_nodes():
    for node in [node for node, state in _final_states.items() if state is not None]:
        del _final_states[node]


def describe_state(node):
    status = node.process.poll()
    if status is None:
        return "was still running"
    if status < 0:
        return f"was ended by signal {-status} ({signal.strsignal(-status)})"
    return f"exited with status {status}"


def describe_nodes():
    """Returns a title and a text for each node."""
    sections = []
    for node, state in list(_final_states.items()):
        try:
            tail = "\n".join(node.log().splitlines()[-LOG_LINES:])
        except OSError as error:
            tail = f"the log cannot be read: {error}"
        sections.append((f"node {node.name} {state or describe_state(node)}", f"{node.log_path}:\n{tail}"))
    return sections
