# SPDX-License-Identifier: Apache-2.0
"""No cluster token that is printed in this repository or in etcd's manual lets a node join by itself."""

import re
import secrets

from harness import paths
from harness.auto import make_auto_cluster, wait_for_log

ETCD_TOKENS = {"etcd-cluster", "etcd-cluster-1", "token-01", "my-etcd-token", "k8s_etcd"}
RETIRED_TOKENS = {"keyway-production", "a long random secret", "choose-a-secret", "my-token"}
PATTERNS = [
    r'^\s*token = "([^"]+)"',
    r"--(?:initial-cluster|discovery)-token[= ]([a-z<][\w<>-]*)",
    r"^\s*(?:- |export )?(?:initial-cluster-token|\w*CLUSTER_TOKEN)(?:=|: )[\"']?([\w<][\w<>-]*)",
]


def find_published_tokens():
    files = list(paths.ROOT.glob("*.md"))
    for folder in ("docs", "packaging", "plugins", "sdk", "lib", "host", "tools"):
        for suffix in ("md", "toml", "yaml", "tpl", "sh", "env"):
            files += (paths.ROOT / folder).rglob(f"*.{suffix}")
    texts = [file.read_text() for file in files]
    return {token for text in texts for pattern in PATTERNS for token in re.findall(pattern, text, re.M)}


def start_node(make_cluster, label, token, saved_token=None):
    cluster = make_auto_cluster(
        make_cluster, 1, tls="0", transport="tcp", name=f"{label}-{secrets.token_hex(4)}"
    )
    cluster.token = token
    node = cluster.one
    if saved_token:
        node.directory.mkdir(parents=True)
        (node.directory / "token").write_text(saved_token)
        plain = node.config
        node.config = lambda: plain().replace("[transport]\n", '[transport]\ntoken_file = "token"\n')
    return node.launch()


def admits_nodes(node):
    wait_for_log(node, "ready to serve client requests")
    node.kill()
    return "auto_join_disabled" not in node.log()


def test_no_published_token_admits_a_node(make_cluster, label):
    published = find_published_tokens()
    assert {"keyway-default", "keyway-three", "<random secret>"} <= published
    tokens = sorted(published | ETCD_TOKENS | RETIRED_TOKENS | {"Keyway-Default "})

    # Each node listens for three seconds before it bootstraps, so they start together.
    nodes = {token: start_node(make_cluster, label, token) for token in tokens}

    assert [token for token, node in nodes.items() if admits_nodes(node)] == []


def test_a_secret_token_admits_nodes(make_cluster, label):
    assert admits_nodes(start_node(make_cluster, label, f"keyway-default-{secrets.token_hex(8)}"))


def test_a_published_token_in_the_token_file_admits_no_node(make_cluster, label):
    node = start_node(make_cluster, label, secrets.token_hex(8), saved_token="keyway-default\n")
    assert not admits_nodes(node)
