# SPDX-License-Identifier: Apache-2.0
"""Fills a cluster with example keys for the console's tests and its screenshot."""

import json

from harness.client import rpc


def encode_field(number, *parts):
    """Encodes a length-delimited protobuf field whose number is below 16."""
    body = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    head, length = [number << 3 | 2], len(body)
    while length > 0x7F:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + body


def encode_object(kind, namespace, name, *fields):
    """Encodes an object of the core API group as the Kubernetes API server stores it."""
    label = encode_field(11, encode_field(1, "app"), encode_field(2, name.rsplit("-", 1)[0]))
    metadata = encode_field(1, encode_field(1, name), encode_field(3, namespace), label)
    type_meta = encode_field(1, encode_field(1, "v1"), encode_field(2, kind))
    return b"k8s\0" + type_meta + encode_field(2, metadata, *fields)


def encode_pod(namespace, name):
    container = encode_field(2, encode_field(1, "server"), encode_field(2, "nginx:1.27"))
    spec = encode_field(2, container, encode_field(3, "Always"), encode_field(10, "node-1"))
    status = encode_field(3, encode_field(1, "Running"), encode_field(6, "10.244.1.17"))
    return encode_object("Pod", namespace, name, spec, status)


def encode_secret(name, password):
    entry = encode_field(2, encode_field(1, "password"), encode_field(2, password))
    return encode_object("Secret", "shop", name, entry, encode_field(3, "Opaque"))


def put_all(client, pairs):
    operations = [
        rpc.RequestOp(request_put=rpc.PutRequest(key=key.encode(), value=value)) for key, value in pairs
    ]
    for start in range(0, len(operations), 128):
        client.KV.Txn(rpc.TxnRequest(success=operations[start : start + 128]))


def fill_store(client):
    checkout = {
        "replicas": 4,
        "timeout_ms": 2500,
        "payments": {"provider": "primary", "retries": 2, "currencies": ["EUR", "USD"]},
        "rate_limit": {"per_second": 200, "burst": 400},
        "log_level": "info",
    }
    changes = [{}, {"replicas": 6}, {"log_level": "debug"}]
    changes.append({"timeout_ms": 4000, "log_level": "info", "rate_limit": {"per_second": 350, "burst": 400}})
    pairs = [(f"/sessions/{number * 2654435761 % 2**32:08x}", b"x" * 120) for number in range(1250)]
    pairs += [(f"/flags/{name}", b"true") for name in ("dark-mode", "new-search", "one-click-buy")]
    for namespace, app, count in (
        ("shop", "web", 36),
        ("shop", "checkout", 12),
        ("kube-system", "coredns", 2),
    ):
        pairs += [
            (f"/registry/pods/{namespace}/{app}-{i}", encode_pod(namespace, f"{app}-{i}"))
            for i in range(count)
        ]
    pairs += [
        ("/registry/secrets/shop/database", encode_secret("database", "example-password")),
        ("/registry/configmaps/shop/settings", b"k8s:enc:aescbc:v1:key1:" + bytes(range(64))),
        (
            "/config/gateway.yaml",
            b"# The edge proxy\nlisten: 8443\nroutes:\n  - path: /cart\n    to: 'checkout'\n",
        ),
        ("/config/logo.png", b"\x89PNG\r\n\x1a\n" + bytes(range(200))),
        ("/config/motd", b"Deployments are frozen until Monday.\n"),
    ]
    put_all(client, pairs)
    for change in changes:
        checkout |= change
        client.put(b"/config/checkout.json", json.dumps(checkout).encode())
    for number, service in enumerate(("checkout", "search", "web"), 1):
        lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600 * number)).ID
        key = f"/services/{service}/10.0.0.{number}".encode()
        client.KV.Put(rpc.PutRequest(key=key, value=b'{"port": 8080}', lease=lease))
