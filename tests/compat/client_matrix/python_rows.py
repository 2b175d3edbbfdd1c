# SPDX-License-Identifier: Apache-2.0
"""The rows of Python's etcd3 and etcd3gw. The first argument names the library.

tests/harness/client_matrix/rows.py describes the rest of the interface.
"""

import importlib
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

REQUEST_PAUSE_S = 0.25
RENEWAL_PAUSE_S = 0.5


def report(activity: str, result: str) -> None:
    os.write(sys.stdout.fileno(), f"{activity} {' '.join(result.split())}\n".encode())


def report_failure(activity: str, error: Exception) -> None:
    report(activity, f"failed {error!r} {getattr(error, 'detail_text', error.__context__) or ''}")


def repeat_request(activity: str, send: Callable[[], Any]) -> None:
    while True:
        try:
            send()
            report(activity, "ok")
        except Exception as error:
            report_failure(activity, error)
        time.sleep(REQUEST_PAUSE_S)


def keep_renewing(activity: str, renew: Callable[[], Any]) -> None:
    """Neither library renews by itself. To continue after an error would be a retry."""
    try:
        while True:
            renew()
            time.sleep(RENEWAL_PAUSE_S)
    except Exception as error:
        report_failure(activity, error)


def report_events(activity: str, events: Iterable[Any]) -> None:
    try:
        for event in events:
            report(activity, f"ok {event['kv']['version'] if isinstance(event, dict) else event.version}")
    except Exception as error:
        report_failure(activity, error)


def connect(library: str, endpoint: str) -> Any:
    host, port = endpoint.split(":")
    variables = {"ca_cert": "CACERT", "cert_cert": "CERT", "cert_key": "KEY"}
    files = {option: os.environ[f"KEYWAY_TEST_{name}"] for option, name in variables.items()}
    user, password = os.environ["KEYWAY_TEST_USER"], os.environ["KEYWAY_TEST_PASSWORD"]
    module = importlib.import_module(library)
    if library == "etcd3":
        return module.client(host, int(port), user=user, password=password, **files)
    client = module.client(host, int(port), protocol="https", **files)
    client.session.trust_env = False  # REQUESTS_CA_BUNDLE would replace the CA.
    # etcd3gw has no login of its own.
    login = client.post(client.get_url("/auth/authenticate"), json={"name": user, "password": password})
    client.session.headers["Authorization"] = login["token"]
    return client


def main() -> None:
    library, endpoint, name, ttl = sys.argv[1:]
    client = connect(library, endpoint)
    lease, lock = client.lease(int(ttl)), client.lock(name, int(ttl))
    client.put(f"/leases/{name}", "", lease=lease)
    assert lock.acquire()
    client.put(f"/quiet/{name}", "")
    for loop, activity, argument in (
        (report_events, "quiet", client.watch(f"/quiet/{name}")[0]),
        (report_events, "watch", client.watch("/tick")[0]),
        (keep_renewing, "lease", lease.refresh),
        (keep_renewing, "lock", lock.refresh),
        (repeat_request, "write", lambda: client.put(f"/data/{name}", "value")),
        (repeat_request, "read", lambda: client.get(f"/data/{name}")),
    ):
        threading.Thread(target=loop, args=(activity, argument)).start()
    threading.Event().wait()


if __name__ == "__main__":
    main()
