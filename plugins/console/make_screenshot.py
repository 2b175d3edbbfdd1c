# SPDX-License-Identifier: Apache-2.0
"""Starts three members with example keys, and writes the pictures of docs/operate/console.md from their web console.

Run it with build/venv/bin/python after `make test-all`. The picture uses the fonts Inter and JetBrains Mono if they are
installed (Debian: fonts-inter and fonts-jetbrains-mono).
"""

import sys
import time
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests"))

from harness.browser import format_url, launch_chromium, make_console_cluster  # noqa: E402
from harness.sample_store import fill_store  # noqa: E402

FOLDER = ROOT / "docs/operate"


def send_load(cluster: Any, seconds: float, flooded: Any = None) -> None:
    """Sends a light load to every running member, and as many reads as possible to `flooded`."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for node in filter(lambda node: node.alive(), cluster):
            node.client.get(b"/config/checkout.json")
            node.client.put(b"/services/web/heartbeat", b"ok")
        if flooded:
            for _ in range(200):
                flooded.client.get(b"/jobs/queue/next", serializable=True)
        else:
            time.sleep(0.02)


def stage_incident(cluster: Any) -> None:
    leader = cluster.leader()
    send_load(cluster, 25)
    send_load(cluster, 15, flooded=leader)
    leader.kill()
    cluster.leader()
    send_load(cluster, 12)
    leader.close_client()
    leader.start()
    send_load(cluster, 30)


def main() -> None:
    with make_console_cluster("console-screenshot") as cluster, launch_chromium() as browser:
        cluster.start()
        fill_store(cluster.one.client)
        page = browser.new_page(viewport={"width": 1280, "height": 760}, color_scheme="light")
        page.goto(format_url(cluster.one, key="/config/checkout.json", tab="history"))
        for text in ("Healthy", "Live", "Find deleted versions", "Whole value", "checkout.json"):
            page.get_by_text(text, exact=True).last.wait_for()
        page.get_by_role("treeitem", name="gateway.yaml").wait_for()
        page.screenshot(path=FOLDER / "console.png", caret="initial")

        page.goto("about:blank")
        stage_incident(cluster)
        page.set_viewport_size({"width": 1440, "height": 900})
        page.goto(format_url(cluster.one, "cluster"))
        for text in ("Nothing is wrong now", "All clients of this period"):
            page.get_by_text(text, exact=True).wait_for()
        page.screenshot(path=FOLDER / "console-cluster.png", caret="initial")


if __name__ == "__main__":
    main()
