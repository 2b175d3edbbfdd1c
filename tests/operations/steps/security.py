# SPDX-License-Identifier: Apache-2.0
"""Encryption at rest, master keys and tokens."""

import shutil

from harness import encryption
from harness.client import grpc, rpc
from operations import checks
from operations.deployment import LIMIT_S
from operations.model import require
from operations.registry import operation

TOKEN_TTL_S = 2


@operation(weight=0.7, when=lambda deployment: not deployment.keys)
def enable_encryption(deployment, _random):
    deployment.add_master_key()
    for node in deployment.members:
        for pattern in ("removed-*", "before-cluster-*", "*.recovered"):  # The manual says to delete them.
            for directory in node.data_dir.glob(pattern):
                shutil.rmtree(directory)
        deployment.restart(node)


@operation(when=lambda deployment: deployment.keys)
def rotate_master_key(deployment, random):
    deployment.add_master_key()
    for node in deployment.members:
        deployment.restart(node)
    node = random.choice(deployment.members)
    with deployment.use_key(deployment.keys[0], [node]):  # Only backups still need the old keys.
        deployment.restart(node)


@operation(when=lambda deployment: deployment.keys)
def start_with_wrong_key(deployment, random):
    node = random.choice(deployment.members)
    node.stop()
    with deployment.use_key(encryption.new_key(), [node]):
        node.launch(may_exit=True)
        deployment.wait(f"{node.name} refuses the wrong key", lambda: not node.alive())
    node.launch()


def enable_authentication(client):
    client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="secret"), timeout=LIMIT_S)
    client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"), timeout=LIMIT_S)
    client.Auth.AuthEnable(rpc.AuthEnableRequest(), timeout=LIMIT_S)


def log_in(client):
    login = rpc.AuthenticateRequest(name="root", password="secret")
    return [("token", client.Auth.Authenticate(login, timeout=LIMIT_S).token)]


def is_refused(client, token):
    try:
        client.KV.Range(rpc.RangeRequest(key=b"key"), metadata=token)
    except grpc.RpcError as error:
        return error.code() == grpc.StatusCode.UNAUTHENTICATED
    return False


@operation(weight=0.5)
def outlive_token(deployment, random):
    """A watch must outlive its token, unless streams_end_with_token is set.

    This runs on the spare machine, so that no backup needs a password.
    """
    must_end = random.random() < 0.5
    node = deployment.spare
    node.lose_disk()
    node.state, node.cluster.options["auth_options"] = "new", [f'token_ttl = "{TOKEN_TTL_S}s"']
    node.cluster.options["api_options"] = ["streams_end_with_token = true"] if must_end else []
    deployment.wait_settled(node.launch())
    client, put = node.client, rpc.PutRequest(key=b"key")
    enable_authentication(client)
    token = log_in(client)
    is_open = has_event = False
    with checks.open_watch(node, 1, token) as stream:
        is_open = not next(stream).canceled  # On a busy machine the token may have expired already.
        # Each use extends a token, so the attempts are further apart than its lifetime.
        deployment.wait("the token expires", lambda: is_refused(client, token), interval=2 * TOKEN_TTL_S)
        deployment.wait("a write succeeds", lambda: client.KV.Put(put, metadata=log_in(client)))
        if is_open:
            has_event = bool(next(stream).events)
            require(has_event, "a watch received a message that it had not requested")
    if must_end:
        require(not has_event, "a watch delivered an event after its token had expired")
    else:
        require(has_event or not is_open, "a watch ended with its token")
    node.kill()
    node.state, node.cluster.options["auth_options"] = "auto", []
    node.cluster.options["api_options"] = []
