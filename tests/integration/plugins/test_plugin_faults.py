# SPDX-License-Identifier: Apache-2.0
"""A crash, a stack overflow, an exit() or a hang names the plugin, its version and the function, without plugin checks."""

import contextlib
import dataclasses
import errno
import pathlib
import re
import signal
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness import sandbox
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.doctor import wait_for_doctor
from harness.faulty_plugin import build_faulty_plugin

BROKEN_PLUGIN = 3


def put(node: Any) -> None:
    node.client.put(b"k", b"v", timeout=1)


def present_token(node: Any) -> None:
    auth = node.client.Auth
    with contextlib.suppress(grpc.RpcError):  # An earlier attempt may have added the user.
        auth.UserAdd(rpc.AuthUserAddRequest(name="root", options={"no_password": True}), timeout=1)
    with contextlib.suppress(grpc.RpcError):
        auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"), timeout=1)
        auth.AuthEnable(rpc.AuthEnableRequest(), timeout=1)
    node.client.KV.Range(rpc.RangeRequest(key=b"k"), metadata=[("token", "any")], timeout=1)


def fetch(path: str) -> Callable[[Any], object]:
    return lambda node: urllib.request.urlopen(node.client_url + path, timeout=1).close()


@dataclasses.dataclass
class Place:
    """A function of one kind of plugin, and the request that reaches it."""

    section: str
    interface: str
    function: str  # A regular expression.
    site: str = "table"
    deadline: str = "deadline_stop"
    trigger: Callable[[Any], object] = put


CONTROL, DISK = "deadline_control_stop", "deadline_disk_stop"
PLACES = {
    "storage": Place("[storage]", "KW_KV_STORE", r"kv-store\.\w+", deadline=DISK),
    "log": Place("[log]", "KW_LOG_STORE", "log-store.recover", deadline=CONTROL),
    "transport": Place("[transport]", "KW_TRANSPORT", "transport.listen", deadline=CONTROL),
    "auth": Place("[[auth]]", "KW_AUTHENTICATOR", "authenticator.authenticate", trigger=present_token),
    "metrics": Place("[[metrics]]", "KW_OBSERVER", "observer.render", trigger=fetch("/metrics")),
    "recorder": Place("[[metrics]]", "KW_RECORDER", "recorder.note_event"),
    "observer": Place("[[observer]]", "KW_REQUEST_OBSERVER", "request-observer.observe"),
    "http": Place("[[http]]", "KW_HTTP_HANDLER", "http-handler.handle", trigger=fetch("/faulty/")),
    "admission": Place("[[admission]]", "KW_ADMISSION", "admission.admit"),
    "policy": Place("[[admission]]", "KW_ADMISSION", "admission.authorize"),
    "api": Place("[[api]]", "KW_API", "request.done", "done"),
    "watch": Place("[[api]]", "KW_API", "watch-sink.deliver", "deliver"),
    "backup": Place("[backup]", "KW_BACKUP", "request.done", "done"),
    "timer": Place("[[admission]]", "KW_ADMISSION", "completion.done", "timer"),
    "load": Place("[[admission]]", "KW_ADMISSION", "library.load", "load", CONTROL),
    "start": Place("[[admission]]", "KW_ADMISSION", "kw_plugin.start", "start", CONTROL),
    # start() joins this thread, so a hang is that of start().
    "thread": Place(
        "[[api]]", "KW_API", '(its thread "worker", started in )?kw_plugin.start,?', "thread", CONTROL
    ),
}
# Each fault has its verdict and its exit status.
FAULTS = {
    "crash": (r"crashed with SIGSEGV \(rule no-crash\)", -signal.SIGSEGV),
    "overflow": (r"overflowed the stack and crashed with SIGSEGV \(rule no-crash\)", -signal.SIGSEGV),
    "abort": (r"crashed with SIGABRT \(rule no-crash\)", -signal.SIGABRT),
    "exit": (r"called exit\(0\) \(rule no-crash\)", BROKEN_PLUGIN),
    "quick_exit": (r"called quick_exit\(\) \(rule no-crash\)", BROKEN_PLUGIN),
    "hang": (r"has not returned for \d+ ms \(rule within-the-deadline\)", BROKEN_PLUGIN),
}
SAMPLE = {
    ("storage", "overflow", "off"),
    ("policy", "crash", "off"),
    ("api", "exit", "off"),
    ("watch", "crash", "cheap"),
    ("timer", "quick_exit", "off"),
    ("thread", "overflow", "off"),
    ("thread", "exit", "off"),
    ("recorder", "hang", "off"),
}
SAMPLE_OF_PROCESS_ONE = {
    ("storage", "crash", "off"),
    ("thread", "abort", "off"),
    ("api", "exit", "off"),
    ("admission", "hang", "off"),
}
# Process 1 cannot send itself a fatal signal, and exits with the status that a shell reports for it.
ABORTED_PROCESS_ONE = 128 + signal.SIGABRT


def list_rows() -> Iterator[Any]:
    for row in ((place, fault, level) for place in PLACES for fault in FAULTS for level in ("off", "cheap")):
        if row[2] == "off" or row[1] in {"crash", "hang"}:
            for process, sample in (("child", SAMPLE), ("init", SAMPLE_OF_PROCESS_ONE)):
                yield pytest.param(
                    *row, process, marks=pytest.mark.slow if row in sample else pytest.mark.release
                )


def make_node(make_cluster: Any, folder: pathlib.Path, place: Place, *variables: str, **options: Any) -> Any:
    cluster = make_cluster(
        1, start=False, of="keyway", tls="0", encryption="0", has_passwords=False, **options
    )
    cluster.BAD_LOG = re.compile("CHECK failed")
    node = cluster.one
    section = f'{place.section}\nplugin = "{build_faulty_plugin(folder, place.interface)}"\n'
    config = node.config()
    if place.section != "[[api]]":  # The faulty plugin replaces the real one.
        config = re.sub(rf"(?m)^{re.escape(place.section)}\n(.+\n)*", "", config)
    node.config = lambda: config + section
    node.wrapper = ["prlimit", "--core=0", "env", f"FAULT_SITE={place.site}", *variables]
    return node


def provoke(node: Any, place: Place) -> int:
    """Repeats the request until the node has ended, and returns its exit status."""

    def has_ended() -> bool:
        with contextlib.suppress(grpc.RpcError, OSError):
            place.trigger(node)
        return not node.alive()

    wait_until("the node ends", has_ended)
    return int(node.wait_exit())


@pytest.mark.parametrize(("name", "fault", "level", "process"), list(list_rows()))
def test_the_culprit_is_named(
    make_cluster: Any, tmp_path: pathlib.Path, name: str, fault: str, level: str, process: str
) -> None:
    place, (verdict, status) = PLACES[name], FAULTS[fault]
    variables = [f"FAULT={fault}", *(["FAULT_IN_POLICY=1"] if name == "policy" else [])]
    deadlines = [f'{place.deadline} = "3s"'] if fault == "hang" else []
    node = make_node(make_cluster, tmp_path, place, *variables, check=level, check_options=deadlines)
    if process == "init":
        node.wrapper = [*sandbox.make_process_one(), *node.wrapper]
        status = ABORTED_PROCESS_ONE if fault == "abort" else status

    assert provoke(node.launch(), place) == status, node.log()
    line = rf"(?m)^plugin faulty broke the contract: {place.function} {verdict}; plugin version 1\.2\.3$"
    assert re.search(line, node.log()), node.log()
    assert re.search(r"plugin_broke_contract .* plugin=faulty .* version=1\.2\.3", node.log()), node.log()


@pytest.mark.slow
@pytest.mark.parametrize("has_timers", [True, False])
def test_process_one_ends_although_a_damaged_heap_blocks_the_report(
    make_cluster: Any, tmp_path: pathlib.Path, has_timers: bool
) -> None:
    place = PLACES["admission"]
    node = make_node(make_cluster, tmp_path, place, "FAULT=damage", check="off")
    node.wrapper = [*sandbox.make_process_one(), *node.wrapper]
    if not has_timers:
        node.wrapper += sandbox.refuse_calls(errno.EAGAIN, "timer_create")

    assert provoke(node.launch(), place) == ABORTED_PROCESS_ONE, node.log()
    assert "plugin faulty broke the contract: admission.admit crashed with SIGABRT" in node.log()


@pytest.mark.slow
@pytest.mark.parametrize(("storage", "transport"), [("lmdb", "tcp"), ("rocksdb", "grpc")])
def test_no_thread_of_a_bundled_plugin_blocks_a_fatal_signal(
    make_cluster: Any, storage: str, transport: str
) -> None:
    fatal = (signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGTRAP, signal.SIGABRT)
    node = make_cluster(2, of="keyway", storage=storage, transport=transport).leader()
    node.client.put(b"k", b"v")

    def blocks_none() -> bool:
        """The C library blocks all signals for a moment when a thread starts or ends."""
        with contextlib.suppress(OSError):
            texts = [file.read_text() for file in pathlib.Path(f"/proc/{node.pid}/task").glob("*/status")]
            masks = [int(mask, 16) for mask in re.findall(r"SigBlk:\t(\w+)", "".join(texts))]
            return bool(masks) and not any(mask >> (number - 1) & 1 for mask in masks for number in fatal)
        return False

    wait_until("no thread blocks a fatal signal", blocks_none)


@pytest.mark.slow
def test_exit_is_reported_before_static_destructors_run(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    """Each call of this plugin registers an exit handler that never returns."""
    helper = tmp_path / "helper.c"
    helper.write_text(
        "#include <stdlib.h>\n#include <unistd.h>\n"
        "static void hang(void) { for (;;) pause(); }\nvoid call_helper(void) { atexit(hang); }\n"
    )
    place = PLACES["admission"]
    node = make_node(make_cluster, tmp_path, place, "FAULT=exit", check="off")
    build_faulty_plugin(tmp_path, place.interface, "-DHAS_HELPER", str(helper))

    assert provoke(node.launch(), place) == BROKEN_PLUGIN, node.log()
    assert "admission.admit called exit(0)" in node.log()


@pytest.mark.slow
def test_a_completion_that_never_fires_is_named(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    place = dataclasses.replace(PLACES["log"], site="completion")
    node = make_node(make_cluster, tmp_path, place, check="off", check_options=[f'{DISK} = "3s"']).launch()

    assert node.wait_exit() == BROKEN_PLUGIN, node.log()
    assert "plugin faulty broke the contract: log-store.append has not called done() for" in node.log()


@pytest.mark.slow
def test_doctor_names_the_plugin_after_a_restart(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    place, switch = PLACES["admission"], tmp_path / "fail"
    node = make_node(
        make_cluster, tmp_path, place, "FAULT=crash", f"FAULT_FILE={switch}", check="off"
    ).start()
    switch.touch()
    provoke(node, place)
    switch.unlink()
    node.close_client()
    node.start()

    wait_for_doctor(node, "by the plugin faulty 1.2.3 in admission.admit (rule no-crash)")
    assert not (node.data_dir / "plugin-fault").exists()
