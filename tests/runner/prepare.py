# SPDX-License-Identifier: Apache-2.0
"""Builds or downloads the other projects' programs and the latest release that a tier of tests needs."""

import argparse
import concurrent.futures
import functools
import sys
import time
from collections.abc import Callable

from harness import interface_load, peers, releases
from harness.client_matrix import rows

Provider = Callable[[], object]

# Each list is one queue. The downloads run beside the compilers.
CI_BUILDS: list[Provider] = [
    *(peers.etcd, peers.etcdctl, peers.etcdutl, peers.etcd_3_5, peers.etcd_3_5_16, peers.etcd_3_6),
    *(peers.etcdutl_3_6, peers.go_tour, peers.go_fault_load, peers.go_matrix, peers.differential),
    *(peers.old_go_client, peers.porcupine, peers.ldap_webhook, peers.control_plane),
    *(peers.informer, peers.go_reconnect, peers.chains, interface_load.build),
]
CI_DOWNLOADS: list[Provider] = [
    *(peers.etcd_3_4, peers.node, peers.openid_provider, peers.kubernetes, peers.minio, peers.helm),
    *(peers.opa, peers.compose, peers.slapd, peers.promtool, peers.openssl_3_5),
    *(functools.partial(peers.libcurl, version) for version in peers.OLD_LIBCURLS.values()),
    *(functools.partial(rows.install_client, client) for client in rows.CI_CLIENTS),
]
RELEASE_BUILDS: list[Provider] = [peers.java, peers.rust_tour]


def list_queues(tier: str) -> list[list[Provider]]:
    return [
        CI_BUILDS,
        CI_DOWNLOADS,
        [releases.build_latest_release, *([] if tier == "ci" else RELEASE_BUILDS)],
    ]


def run_queue(providers: list[Provider]) -> None:
    for provider in providers:
        try:
            provider()
        except peers.Unavailable as reason:
            print(f"Not available: {reason}. The tests that need it will be skipped.", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tier", choices=("ci", "slow", "all"))
    queues, started = list_queues(parser.parse_args().tier), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(len(queues)) as pool:
        list(pool.map(run_queue, queues))
    print(f"Prepared the peers and the latest release in {time.monotonic() - started:.0f} s.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
