# SPDX-License-Identifier: Apache-2.0
"""A client that writes to the ready pods of a Service without pause, and remembers the acknowledged writes."""

import base64
import contextlib
import http.client
import itertools
import json
import random
import socket
import ssl
import subprocess
import threading
from typing import Any

from harness import paths


def encode(text):
    return base64.b64encode(text.encode()).decode()


class Writer:
    """Logs in as root and uses the JSON gateway. It verifies the server's certificate for `host` against `ca`."""

    def __init__(self, kubernetes, host, ca, password):
        self.kubernetes, self.host, self.password = kubernetes, host, password
        self.context = ssl.create_default_context(cadata=ca)
        self.acknowledged = []
        self.token = None
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()

    def connect(self, address):
        connection = http.client.HTTPConnection(self.host)
        plain = socket.create_connection((address, 2379), timeout=10)
        connection.sock = self.context.wrap_socket(plain, server_hostname=self.host)
        connection.auto_open = False
        return contextlib.closing(connection)

    def call(self, connection, path, **request):
        if self.token is None and path != "auth/authenticate":
            self.token = self.call(connection, "auth/authenticate", name="root", password=self.password)[
                "token"
            ]
        headers = {"Authorization": self.token} if self.token else {}
        connection.request("POST", f"/v3/{path}", json.dumps(request), headers)
        response = connection.getresponse()
        text = response.read()
        if response.status == 401:
            self.token = None
        if response.status != 200:
            raise ValueError(text)
        return json.loads(text)

    def write(self):
        keys = (f"write/{number:07}" for number in itertools.count())
        while not self.stopping.wait(0.02):
            # An IndexError means that no pod is ready.
            with contextlib.suppress(OSError, ValueError, IndexError, http.client.HTTPException):
                address = random.choice(self.kubernetes.addresses.get(self.host, []))
                with self.connect(address) as connection:
                    for key in itertools.islice(keys, 20):
                        self.call(connection, "kv/put", key=encode(key), value=encode(key))
                        self.acknowledged.append(key)
                        self.stopping.wait(0.02)

    def wait_for_progress(self):
        count = len(self.acknowledged) + 20
        self.kubernetes.wait("writes are acknowledged", lambda: len(self.acknowledged) >= count)

    def find_missing(self, address, keys):
        """Returns those of the keys that a linearizable read through this pod does not return."""

        def read():
            with self.connect(address) as connection:
                return self.call(connection, "kv/range", key=encode("write/"), range_end=encode("write0"))

        stored = {one["key"]: one["value"] for one in self.kubernetes.wait("a read", read).get("kvs", [])}
        return [key for key in keys if stored.get(encode(key)) != encode(key)]


class TokenWriter(Writer):
    """Writes with keywayctl and a bearer token, and keeps every failure. Like an application, it knows all ready pods."""

    def __init__(self, kubernetes: Any, host: str, ca: str, password: str, token: str) -> None:
        super().__init__(kubernetes, host, ca, password)
        self.bearer_token = token
        self.failures: list[str] = []

    def write(self) -> None:
        for number in itertools.count():
            if self.stopping.wait(0.05):
                return
            key, addresses = f"write/{number:07}", list(self.kubernetes.addresses.get(self.host, []))
            random.shuffle(addresses)
            endpoints = ",".join(f"https://{address}:2379" for address in addresses)
            # The certificates name no address of a pod.
            flags = [f"--endpoints={endpoints}", "--insecure-skip-tls-verify", "--command-timeout=60s"]
            try:
                self.kubernetes.run(
                    paths.KEYWAYCTL, *flags, f"--auth-jwt-token={self.bearer_token}", "put", key, key
                )
                self.acknowledged.append(key)
            except (ValueError, subprocess.TimeoutExpired) as error:
                self.failures.append(str(error))
