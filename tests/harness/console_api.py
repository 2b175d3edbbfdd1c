# SPDX-License-Identifier: Apache-2.0
"""HTTP calls to the console's API and the JSON gateway, and the users of the tests that make them."""

import base64
import dataclasses
import http.client
import json
import ssl
from typing import Any

from harness.client import prefix_end, rpc

CONSOLE = ["[[http]]", 'plugin = "console"']


@dataclasses.dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def send(
    endpoint: str,
    path: str,
    body: dict[str, Any] | str | None = None,
    headers: dict[str, str] | None = None,
    method: str = "POST",
    tls: ssl.SSLContext | None = None,
) -> Reply:
    """Sends one request. Bytes in `body` are sent as base64."""
    connection = (
        http.client.HTTPSConnection(endpoint, timeout=30, context=tls)
        if tls
        else http.client.HTTPConnection(endpoint, timeout=30)
    )
    try:
        text = json.dumps(body, default=b64) if isinstance(body, dict) else body
        connection.request(method, path, text, headers or {})
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read())
    finally:
        connection.close()


def add_reader(client: Any, name: str, *prefixes: bytes) -> None:
    """Adds a user whose password is its name, with one role for each prefix that it may read."""
    client.Auth.UserAdd(rpc.AuthUserAddRequest(name=name, password=name))
    for number, prefix in enumerate(prefixes):
        role = f"{name}-{number}"
        client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name=role))
        grant = rpc.AuthRoleGrantPermissionRequest(name=role)
        grant.perm.key, grant.perm.range_end = prefix, prefix_end(prefix)
        client.Auth.RoleGrantPermission(grant)
        client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user=name, role=role))


def require_login(client: Any) -> None:
    """Adds the user root, whose password is "root", and enables authentication."""
    client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="root"))
    client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    client.Auth.AuthEnable(rpc.AuthEnableRequest())


def log_in(client: Any, name: str) -> dict[str, str]:
    """Returns the header that carries the user's token."""
    token = client.Auth.Authenticate(rpc.AuthenticateRequest(name=name, password=name)).token
    return {"Authorization": f"Bearer {token}"}
