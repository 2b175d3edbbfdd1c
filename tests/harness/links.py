# SPDX-License-Identifier: Apache-2.0
"""Finds dead links and dead anchors in Markdown files."""

import functools
import pathlib
import re
import urllib.parse

from harness.manual import FENCE

LINK = re.compile(r"\]\(([^)\s]+)\)")


@functools.cache
def find_anchors(text: str) -> set[str]:
    """Returns the anchors that GitHub generates for a page's headings."""
    anchors: set[str] = set()
    for heading in re.findall(r"(?m)^#+ (.*)$", FENCE.sub("", text)):
        slug = re.sub(r"[^\w\- ]", "", LINK.sub("", heading).strip().lower()).replace(" ", "-")
        anchor, repeats = slug, 0
        while anchor in anchors:
            repeats += 1
            anchor = f"{slug}-{repeats}"
        anchors.add(anchor)
    return anchors


def find_dead_links(page: pathlib.Path, root: pathlib.Path) -> list[str]:
    """Returns the page's relative links that lead to no file below `root`, or to no heading."""
    prose = re.sub(r"`[^`\n]*`", "", FENCE.sub("", page.read_text()))
    dead = []
    for link in LINK.findall(prose):
        url = urllib.parse.urlsplit(link)
        if url.scheme:
            continue
        target = (page.parent / url.path if url.path else page).resolve()
        exists = target.exists() and target.is_relative_to(root.resolve())
        if not exists or (
            url.fragment and target.suffix == ".md" and url.fragment not in find_anchors(target.read_text())
        ):
            dead.append(link)
    return dead
