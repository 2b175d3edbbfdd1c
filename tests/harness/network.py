# SPDX-License-Identifier: Apache-2.0
"""Network namespaces and ports. runner/isolation.py gives each test a namespace of its own if the system allows that."""

import contextlib
import ctypes
import fcntl
import functools
import os
import socket
import struct
import threading
import time
import zlib
from collections.abc import Iterator

from harness import paths

CLONE_NEWNET = 0x40000000
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
# These ports lie below the ephemeral range, so no client's own port can take one while its node is down.
PORTS = range(20000, 32000)
CLAIMED_PORTS_MAX = 500  # A long run, such as the soak test, then reuses its oldest ports.
MOVE_LIMIT_S = 60
MOVER = paths.BUILD / "tests" / "move_threads.so"
MACHINE = os.open("/proc/self/ns/net", os.O_RDONLY)  # The namespace in which this process has started.

_libc = ctypes.CDLL(None, use_errno=True)
_current = MACHINE
_ports_lock = threading.Lock()
_claimed_ports: dict[int, None] = {}  # The keys are in the order of their use.
_next_port_index = os.getpid()


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextlib.contextmanager
def _restore_thread_namespace() -> Iterator[None]:
    """Returns the calling thread to its present namespace afterwards."""
    with open("/proc/thread-self/ns/net") as before:
        try:
            yield
        finally:
            if not os.path.samestat(os.stat("/proc/thread-self/ns/net"), os.fstat(before.fileno())):
                _check(_libc.setns(before.fileno(), CLONE_NEWNET))


@functools.cache
def can_isolate() -> bool:
    """Returns whether this process may create a namespace, and return from it."""
    if os.environ.get("KEYWAY_TEST_SHARED_NETWORK") or not MOVER.exists():
        return False
    try:
        _check(_libc.setns(MACHINE, CLONE_NEWNET))
        os.close(create_namespace())
    except OSError:
        return False
    return True


def create_namespace() -> int:
    """Returns the descriptor of a new namespace that has only a loopback interface. No thread is in it yet."""
    with _restore_thread_namespace():
        _check(_libc.unshare(CLONE_NEWNET))
        with socket.socket() as control:
            fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
        return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


def _list_threads_outside(namespace: int) -> list[int]:
    threads, wanted = [], os.fstat(namespace)
    for thread in os.listdir("/proc/self/task"):
        with contextlib.suppress(OSError):  # The thread has ended.
            if not os.path.samestat(os.stat(f"/proc/self/task/{thread}/ns/net"), wanted):
                threads.append(int(thread))
    return threads


@functools.cache
def _load_mover() -> ctypes.CDLL:
    return ctypes.CDLL(str(MOVER))


def enter_namespace(namespace: int) -> None:
    """Moves all threads of this process. Open sockets and running child processes stay where they are."""
    global _current
    _check(_libc.setns(namespace, CLONE_NEWNET))
    _current = namespace
    deadline = time.monotonic() + MOVE_LIMIT_S
    while threads := _list_threads_outside(namespace):
        if time.monotonic() > deadline:
            raise TimeoutError(f"the threads {threads} do not enter the test's network namespace")
        for thread in threads:
            _load_mover().RequestMove(thread, namespace)
        time.sleep(0.001)


@contextlib.contextmanager
def reach_registries() -> Iterator[None]:
    """The processes that this thread starts meanwhile use the machine's network, so that they can download packages."""
    with _restore_thread_namespace():
        if _current != MACHINE:
            _check(_libc.setns(MACHINE, CLONE_NEWNET))
        yield


def choose_ports_for(owner: str) -> None:
    """Makes the following results of free_port() depend only on this name, if the network is private.

    On the machine's network, the same test may be running in another clone, which does not see this clone's claims.
    """
    global _next_port_index
    _next_port_index = zlib.crc32(
        f"{owner} {os.getpid()}".encode() if _current == MACHINE else owner.encode()
    )


@contextlib.contextmanager
def use_ports_of(owner: str) -> Iterator[None]:
    """Like choose_ports_for(), but the earlier sequence continues afterwards."""
    global _next_port_index
    before = _next_port_index
    choose_ports_for(owner)
    try:
        yield
    finally:
        _next_port_index = before


def release_ports() -> None:
    """Lets later tests and other processes have all ports that free_port() has returned."""
    with _ports_lock:
        _claimed_ports.clear()
        fcntl.lockf(_open_port_claims(), fcntl.LOCK_UN)


@functools.cache
def _open_port_claims() -> int:
    """A lock on byte N of this file keeps other test processes off the machine's port N, also while its node is down."""
    folder = paths.ROOT / "build" / "locks"
    folder.mkdir(parents=True, exist_ok=True)
    return os.open(folder / "ports", os.O_RDWR | os.O_CREAT, 0o666)


def _claim_port(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("0.0.0.0", port))  # With TLS, each member has another address.
            if _current == MACHINE:
                fcntl.lockf(_open_port_claims(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
        except OSError:
            return False
    _claimed_ports[port] = None
    return True


def free_port() -> int:
    global _next_port_index
    with _ports_lock:
        if len(_claimed_ports) >= CLAIMED_PORTS_MAX:
            oldest = next(iter(_claimed_ports))
            del _claimed_ports[oldest]
            fcntl.lockf(_open_port_claims(), fcntl.LOCK_UN, 1, oldest)
        for _ in PORTS:
            port = PORTS[_next_port_index % len(PORTS)]
            _next_port_index += 1
            if port not in _claimed_ports and _claim_port(port):
                return port
    raise RuntimeError(f"no free port between {PORTS.start} and {PORTS.stop}")
