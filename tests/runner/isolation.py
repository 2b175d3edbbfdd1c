# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that gives a test the same surroundings in every run: its network, its ports and a steady leader.

Each test gets a new network namespace. The tests of a file that has module fixtures share one, because those fixtures
can hold servers. Without the privilege for namespaces, and with the marker `machine_network`, a test uses the
machine's network and skips the ports that other processes have.
"""

import contextlib
import os
import pathlib
from typing import Any

import pytest

from harness import network
from harness.busy_machine import KEEP_SLOW_LEADER
from harness.stalls import IS_TIMED
from runner.schedule import uses_module_fixture

# The test or the file that owns the current namespace, and the namespace's descriptor.
OWNER = pytest.StashKey[tuple[pytest.Item | pathlib.Path, int]]()
FILES_WITH_MODULE_FIXTURES = pytest.StashKey[set[pathlib.Path]]()
# The members of a test about elections keep the product's short limits, so they need the CPU at once.
ELECTIONS_NICENESS = -10
USUAL_NICENESS = os.getpriority(os.PRIO_PROCESS, 0)


def pytest_collection_finish(session: pytest.Session) -> None:
    files = {item.path for item in session.items if uses_module_fixture(item)}
    session.config.stash[FILES_WITH_MODULE_FIXTURES] = files


def enter_network(item: pytest.Item) -> None:
    owner = item.path if item.path in item.config.stash[FILES_WITH_MODULE_FIXTURES] else item
    earlier_owner, earlier = item.config.stash.get(OWNER, (None, network.MACHINE))
    if owner == earlier_owner:
        return
    network.release_ports()
    sharers = [item] if owner is item else [other for other in item.session.items if other.path == owner]
    is_on_machine = any(other.get_closest_marker("machine_network") for other in sharers)
    namespace = network.MACHINE if is_on_machine or not network.can_isolate() else network.create_namespace()
    if namespace != earlier:
        network.enter_namespace(namespace)
    item.config.stash[OWNER] = owner, namespace
    if earlier != network.MACHINE:
        os.close(earlier)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    enter_network(item)
    network.choose_ports_for(f"{item.path.name}::{item.name}")
    is_about_elections = item.get_closest_marker("elections") is not None
    # This sets the priority of one thread, from which the test's processes inherit it. Only root may raise it.
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, USUAL_NICENESS + (ELECTIONS_NICENESS if is_about_elections else 0))
    if IS_TIMED or is_about_elections:
        os.environ.pop(KEEP_SLOW_LEADER, None)
    else:
        os.environ[KEEP_SLOW_LEADER] = "true"


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest) -> Any:
    """The ports of a shared fixture must not depend on the test that happens to use it first."""
    if fixturedef.scope == "function":
        return (yield)
    with network.use_ports_of(
        f"{fixturedef.baseid}::{fixturedef.argname}[{getattr(request, 'param_index', 0)}]"
    ):
        return (yield)
