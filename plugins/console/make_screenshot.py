# SPDX-License-Identifier: Apache-2.0
"""Starts three members with example keys, and writes docs/operate/console.png from their web console.

Run it with build/venv/bin/python after `make test-all`. The picture uses the fonts Inter and JetBrains Mono if they are
installed (Debian: fonts-inter and fonts-jetbrains-mono).
"""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests"))

from harness.browser import format_url, launch_chromium, make_console_cluster  # noqa: E402
from harness.sample_store import fill_store  # noqa: E402

OUTPUT = ROOT / "docs/operate/console.png"


def main() -> None:
    with make_console_cluster("console-screenshot") as cluster, launch_chromium() as browser:
        cluster.start()
        fill_store(cluster.one.client)
        for node in cluster:
            node.wait_published()
            node.flush_until_fast()
        page = browser.new_page(viewport={"width": 1280, "height": 760}, color_scheme="light")
        page.goto(format_url(cluster.one, key="/config/checkout.json", tab="history"))
        for text in ("Healthy", "Live", "Find deleted versions", "Whole value", "checkout.json"):
            page.get_by_text(text, exact=True).last.wait_for()
        page.get_by_role("treeitem", name="gateway.yaml").wait_for()
        page.screenshot(path=OUTPUT, caret="initial")
    print(OUTPUT)


if __name__ == "__main__":
    main()
