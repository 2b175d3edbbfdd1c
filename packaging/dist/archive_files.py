# SPDX-License-Identifier: Apache-2.0
"""Copies the pages, examples and services of the source tree into the portable archives."""

import os
import re
import shutil
from pathlib import Path

# Each path of the source tree, with its path in the small archive. The other examples need plugins that it lacks.
PLACES = {
    "README.md": "README.md",
    "CHANGELOG.md": "CHANGELOG.md",
    "SECURITY.md": "SECURITY.md",
    "LICENSE": "LICENSE",
    "docs": "Documentation",
    "packaging/portable/archive-readme.md": "README-archive.md",
    "packaging/examples/single-node.toml": "examples/single-node.toml",
    "packaging/examples/three-nodes": "examples/three-nodes",
    "packaging/examples/mtls": "examples/mtls",
    "packaging/helm/keyway/monitoring": "monitoring",
    "packaging/debian/keyway.service": "systemd/keyway.service",
    "packaging/debian/keyway-migrate.service": "systemd/keyway-migrate.service",
}
COMPLETE_PLACES = {name: place for name, place in PLACES.items() if place != "README-archive.md"} | {
    "packaging/portable/complete-readme.md": "README-archive.md",
    "packaging/examples/single-node-rocksdb.toml": "examples/single-node-rocksdb.toml",
    "packaging/examples/three-nodes-grpc": "examples/three-nodes-grpc",
    "packaging/examples/mixed-engines": "examples/mixed-engines",
}
PREFACE = "> Start with [the archive's guide](README-archive.md). The `make` commands below need the source tree.\n\n"
RELATIVE_LINK = re.compile(r"\[(?P<text>[^\[\]]+)\]\((?P<path>[\w./-]+)(?P<anchor>#[^)]*)?\)")


def rewrite_links(page: Path, copies: dict[Path, Path]) -> str:
    """Returns the text for the page's copy. A link to a file that has no copy becomes plain text."""

    def rewrite(link: re.Match[str]) -> str:
        target = (page.parent / link["path"]).resolve()
        if target not in copies:
            return f"{link['text']} (in the source tree)" if target.exists() else link[0]
        path = os.path.relpath(copies[target], copies[page].parent)
        return f"[{link['text']}]({path}{link['anchor'] or ''})"

    return RELATIVE_LINK.sub(rewrite, page.read_text())


def copy_all(source: Path, top: Path, places: dict[str, str]) -> None:
    copies: dict[Path, Path] = {}
    for name, place in places.items():
        origin = (source / name).resolve()
        # Running an example leaves data and private keys in its subfolders.
        found = origin.rglob("*") if name == "docs" else filter(Path.is_file, origin.glob("*"))
        copies |= {path: top / place / path.relative_to(origin) for path in [origin, *found]}
    for original, copy in copies.items():
        copy.parent.mkdir(parents=True, exist_ok=True)
        if original.suffix == ".md":
            preface = PREFACE if copy == top / "README.md" else ""
            copy.write_text(preface + rewrite_links(original, copies))
        elif original.suffix == ".service":
            copy.write_text(original.read_text().replace("/usr/bin/", "/usr/local/bin/"))
        elif not original.is_dir():
            shutil.copy(original, copy)
