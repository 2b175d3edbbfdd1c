# SPDX-License-Identifier: Apache-2.0
"""dist.lock: what is in a distribution, byte for byte.

kernel/plugin/dist_lock.h says how it looks, and reads it.
"""

import hashlib
import json
import tomllib

from spec import Refused, parse_toml, read_text

PLACE = "share/keyway/dist.lock"
SEAL = "# sha256 of all lines below: "


def digest(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


def tables(name, items):
    for item in items:
        lines = "".join(f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in item.items())
        yield f"\n[{name}]\n{lines}"


def write(root, about, plugins, libraries, place=PLACE):
    files = [
        {"path": str(path.relative_to(root)), "size": path.stat().st_size, "sha256": digest(path)}
        for path in sorted(root.rglob("*"))
        if path.is_file()
    ]
    text = "# Made by keywayctl dist build. Beside dist.toml, --locked refuses what differs.\n"
    text += "".join(tables("dist", [about])) + "".join(tables("[plugin]", plugins))
    text += "".join(tables("[library]", libraries)) + "".join(tables("[file]", files))
    text = SEAL + hashlib.sha256(text.encode()).hexdigest() + "\n" + text
    (root / place).parent.mkdir(parents=True, exist_ok=True)
    (root / place).write_text(text)
    return text


def strangers(root):
    """What a folder holds that no build has put there: each file that is not as its own lock says."""
    if not root.exists():
        return []
    try:
        listed = {item["path"]: item["sha256"] for item in tomllib.loads((root / PLACE).read_text())["file"]}
    except (OSError, ValueError, KeyError):
        listed = {}

    def is_built(path):
        is_plain = path.is_file() and not path.is_symlink()
        return is_plain and listed.get(str(path.relative_to(root))) == digest(path)

    files = [path for path in sorted(root.rglob("*")) if path.is_symlink() or not path.is_dir()]
    return [path for path in files if path != root / PLACE and not is_built(path)]


def compare(kept, text):
    """Refuses with the names of what is not as it was."""
    if not kept.exists():
        raise Refused(f"--locked needs {kept}, which does not exist: build once without --locked")
    try:
        kept_text = read_text(kept)
        old, new = parse_toml(kept_text), tomllib.loads(text)
    except Refused as reason:
        raise Refused(f"{kept}: {reason}") from reason
    if kept_text == text:
        return
    changes = [f"[dist] {key}" for key in new["dist"] if new["dist"][key] != old.get("dist", {}).get(key)]
    for kind, key in (("plugin", "id"), ("library", "name"), ("file", "path")):
        before, now = ({item[key]: item for item in lock.get(kind, [])} for lock in (old, new))
        for name in sorted(before.keys() | now.keys()):
            if before.get(name) == now.get(name):
                continue
            was, is_now = (describe(found.get(name)) for found in (before, now))
            changes.append(f"{kind} {name}: was {was}, is {is_now}")
    raise Refused(f"the build differs from {kept}. If that is intended, build without --locked:\n  "
                  + "\n  ".join(changes or ["the lock file itself was edited"]))  # fmt: skip


def describe(item):
    if item is None:
        return "absent"
    return " ".join(str(item[key])[:19] for key in ("version", "sha256") if key in item)
