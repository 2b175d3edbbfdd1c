# SPDX-License-Identifier: Apache-2.0
"""The issuer and the token of the benchmark group "oidc"."""

import contextlib
import pathlib
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from harness import oidc
from harness.client import prefix_end, rpc

ISSUER = "https://issuer.invalid"


@contextlib.contextmanager
def prepare_issuer() -> Iterator[tuple[list[str], Callable[[Any], str]]]:
    """Yields a node's section for auth-oidc, and a function that enables authentication and returns a token.

    The token is signed with RS256, has twenty groups, and is about as long as a Kubernetes service account token.
    """
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        key = oidc.Key(folder, "bench", "RS256")
        (folder / "keys.json").write_text(oidc.format_key_set(key))

        def log_in(node: Any) -> str:
            auth, grant = node.client.Auth, rpc.AuthRoleGrantPermissionRequest(name="bench")
            grant.perm.permType = 2  # Read and write.
            grant.perm.key, grant.perm.range_end = b"bench/", prefix_end(b"bench/")
            auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="root"))
            auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
            auth.RoleAdd(rpc.AuthRoleAddRequest(name="bench"))
            auth.RoleGrantPermission(grant)
            auth.AuthEnable(rpc.AuthEnableRequest())
            groups = [f"department-{number}" for number in range(20)]
            token: str = key.issue(
                ISSUER, sub="system:serviceaccount:bench:loadgen", groups=groups, exp=time.time() + 86400
            )
            return token

        yield (
            oidc.make_section(ISSUER, jwks_file=folder / "keys.json", group_roles=["department-7=bench"]),
            log_in,
        )
