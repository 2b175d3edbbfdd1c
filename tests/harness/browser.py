# SPDX-License-Identifier: Apache-2.0
"""Starts headless Chromium and a cluster that serves the web console."""

import contextlib
import shutil
import urllib.parse

from harness import peers
from harness.cluster import Cluster

# The browser maps this name to the loopback address, and resolves no other name.
REMOTE_NAME = "keyway.test"
CHROMIUM_FLAGS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--disable-quic",
    "--disable-gpu",
    "--no-proxy-server",
    f"--host-resolver-rules=MAP {REMOTE_NAME} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


@contextlib.contextmanager
def launch_chromium():
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    if program is None:
        raise peers.Unavailable("chromium is missing: make test-all installs it")
    try:
        from playwright.sync_api import sync_playwright
    except ImportError as error:
        raise peers.Unavailable("playwright is missing: make test-all installs it") from error
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=CHROMIUM_FLAGS)
        with contextlib.closing(browser):
            yield browser


def extend_config(node, section, *lines):
    """Adds lines to a section of a node that has not started. A missing section is appended."""
    write_config = node.config
    added = "\n".join([section, *lines, ""])

    def config():
        text = write_config()
        return text.replace(f"{section}\n", added, 1) if f"{section}\n" in text else f"{text}\n{added}"

    node.config = config


def make_console_cluster(label):
    """Returns three members that serve the console and have not started."""
    cluster = Cluster("keyway", 3, label, tls="0")
    for node in cluster:
        extend_config(node, "[[http]]", 'plugin = "console"', 'secret_prefixes = ["/vault/"]')
    return cluster


def format_url(node, view="keys", **parameters):
    query = urllib.parse.urlencode(parameters, quote_via=urllib.parse.quote)
    return f"{node.client_url}/ui/#/{view}?{query}"
