# SPDX-License-Identifier: Apache-2.0
"""Fetches and builds the plugins that dist.toml gives as a directory, a git revision or an archive."""

import fcntl
import hashlib
import http.client
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
import zipfile
from typing import Any

import crates
import lock
import tree
from elf import run
from spec import Plugin, Refused, Spec

Origin = dict[str, Any]  # What the lock records of a plugin's sources.
COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
DOWNLOAD_TIMEOUT_S = 60


def build_all(spec: Spec, folder: pathlib.Path, locked: dict[str, Any] | None) -> None:
    """Builds each plugin in `folder`, and sets its `file`. All sources are verified before any of their code runs."""
    fetched = []
    for number, plugin in enumerate(spec.plugins):
        try:
            if check_keys(plugin):
                place = folder.resolve() / str(number)
                source, origin = fetch(plugin, spec.file.parent.resolve(), place / "source")
                if locked is not None:
                    check_locked(plugin, origin, locked)
                fetched.append((plugin, source, place / "build", origin))
        except (Refused, OSError) as reason:
            raise Refused(f"plugin {plugin.id}: {reason}") from reason
    for plugin, source, results, origin in fetched:
        print(f"Building the plugin {plugin.id} from {origin['source']}", file=sys.stderr)
        plugin.file, plugin.sha256 = str(build(plugin, source, results)), ""
        spec.projects[plugin.id] = source / plugin.subdirectory
        spec.origins[plugin.id] = origin | {"compiler": read_compilers(plugin.file)}
        spec.crates[plugin.id] = crates.list_crates(pathlib.Path(plugin.file), source / plugin.subdirectory)


def check_keys(plugin: Plugin) -> bool:
    """Returns whether the plugin has sources. Refuses keys that do not fit together."""
    given = [key for key in ("file", "path", "git", "url") if getattr(plugin, key)]
    if len(given) > 1:
        raise Refused(f"{' and '.join(given)} exclude each other: keep one")
    if bool(plugin.git) != bool(plugin.rev):
        raise Refused('git and rev need each other: write git = "URL" and rev = "COMMIT, TAG OR BRANCH"')
    if plugin.subdirectory and not (plugin.git or plugin.url):
        raise Refused("subdirectory needs git or url")
    if plugin.url and not re.fullmatch("[0-9a-fA-F]{64}", plugin.sha256):
        raise Refused("url needs sha256, the 64 hexadecimal digits that `sha256sum` prints for the archive")
    if plugin.sha256 and (plugin.git or plugin.path):
        raise Refused("sha256 applies only to file and url: remove it")
    if re.match(r"https?://[^/]*@|[\w+]+://[^/:]*:[^/]*@", plugin.git or plugin.url):
        raise Refused(
            "the URL contains credentials, which would be shipped in the distribution: "
            "use a git credential helper or SSH, or download the archive first"
        )
    return bool(plugin.path or plugin.git or plugin.url)


def fetch(plugin: Plugin, base: pathlib.Path, target: pathlib.Path) -> tuple[pathlib.Path, Origin]:
    """Returns the top directory of the sources. Relative paths start at `base`."""
    if plugin.path:
        source = (base / plugin.path).resolve()
        if not source.is_dir():
            raise Refused(f"{source} is not a directory; paths are relative to dist.toml")
        return source, {"source": f"path+{plugin.path}"} | describe_work_tree(source)
    target.mkdir(parents=True)
    if plugin.git:
        origin = {"source": f"git+{plugin.git}", "rev": plugin.rev, "commit": check_out(plugin, base, target)}
    else:
        target = unpack(download(plugin, base), target)
        origin = {"source": plugin.url, "source_sha256": plugin.sha256.lower()}
    project = (target / plugin.subdirectory).resolve()
    if not project.is_relative_to(target) or not project.is_dir():
        raise Refused(f"the sources have no subdirectory {plugin.subdirectory!r}")
    return target, origin | ({"subdirectory": plugin.subdirectory} if plugin.subdirectory else {})


def check_locked(plugin: Plugin, origin: Origin, locked: dict[str, Any]) -> None:
    recorded: Origin = next((one for one in locked.get("plugin", []) if one.get("id") == plugin.id), {})
    for key in ("source", "commit", "source_sha256"):
        if origin.get(key) != recorded.get(key):
            raise Refused(
                f"its {key} is {origin.get(key, 'unknown')}, but dist.lock has {recorded.get(key, 'none')}. "
                "Nothing was built. If the change is intended, build without --locked"
            )


def find_cache(name: str) -> pathlib.Path:
    """Returns a directory whose contents are verified by their hashes at each use, and may be deleted at any time."""
    folder = pathlib.Path(
        os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "keyway/sources", name
    )
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise Refused(
            f"cannot create {folder}: {error.strerror}. Set XDG_CACHE_HOME to a writable directory"
        ) from error
    return folder


def run_git(folder: pathlib.Path, *words: object) -> str:
    if not shutil.which("git"):
        raise Refused("this build needs the Debian package git: install it")
    # Inside a git hook, these variables name the repository of dist.toml.
    foreign = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_OBJECT_DIRECTORY", "GIT_COMMON_DIR")
    environment = {name: value for name, value in os.environ.items() if name not in foreign}
    return str(run("git", *words, cwd=folder, env=environment)).strip()


def resolve_commit(repository: pathlib.Path, name: str) -> str:
    """Returns an empty string if the repository has no such commit."""
    try:
        return run_git(
            repository, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}"
        )
    except Refused:
        return ""


def update_mirror(mirror: pathlib.Path, url: str, rev: str) -> str:
    """Returns the commit that `rev` names now. Only a full hash is taken from the cache, because tags can move."""
    run_git(mirror, "init", "--quiet", "--bare")
    is_hash = COMMIT.fullmatch(rev.lower())
    if is_hash and (commit := resolve_commit(mirror, rev)):
        return commit
    command = ["-c", "transfer.fsckObjects=true", "fetch", "--quiet", "--force", "--prune", "--", url]
    try:
        run_git(mirror, *command, "refs/heads/*:refs/heads/*", "refs/tags/*:refs/tags/*")
        if rev == "HEAD" or (is_hash and not resolve_commit(mirror, rev)):
            run_git(mirror, *command, rev)
            rev = "FETCH_HEAD"
    except Refused as reason:
        raise Refused(
            f"cannot fetch {rev} from {url}. To build offline, set rev to a full commit hash that was "
            f"built before.\n{reason}"
        ) from reason
    if len({resolve_commit(mirror, f"refs/{kind}/{rev}") for kind in ("heads", "tags")} - {""}) > 1:
        raise Refused(
            f'{rev} is both a tag and a branch: write rev = "refs/tags/{rev}" or "refs/heads/{rev}"'
        )
    if not (commit := resolve_commit(mirror, rev)):
        raise Refused(f"{url} has no commit, tag or branch {rev!r}")
    return commit


def check_out(plugin: Plugin, base: pathlib.Path, target: pathlib.Path) -> str:
    is_remote = re.match(r"[^/]*:", plugin.git)
    url = plugin.git if is_remote else str(base / plugin.git)
    mirror = find_cache("git/" + hashlib.sha256(url.encode()).hexdigest()[:32])
    with open(mirror / "keyway.lock", "w") as guard:
        fcntl.flock(guard, fcntl.LOCK_EX)
        commit = update_mirror(mirror, url, plugin.rev)
        run_git(target, "clone", "--quiet", "--shared", "--no-checkout", mirror, ".")
        run_git(target, "-c", "core.autocrlf=false", "checkout", "--quiet", "--detach", commit)
    run_git(target, "remote", "set-url", "origin", "--", url)  # Submodules may have URLs relative to it.
    run_git(target, "submodule", "--quiet", "update", "--init", "--recursive")
    return commit


def describe_work_tree(source: pathlib.Path) -> Origin:
    """Returns the last commit that changed `source`, if git tracks it. Committing the lock does not change the result."""
    files = ["--", ".", ":(exclude,glob)**/dist.lock"]
    try:
        commit = run_git(source, "log", "-1", "--format=%H", *files)
        changes = run_git(source, "status", "--porcelain", "--untracked-files=no", *files)
    except Refused:
        return {}
    return {"commit": commit, "modified": bool(changes)} if commit else {}


def download(plugin: Plugin, base: pathlib.Path) -> pathlib.Path:
    expected = plugin.sha256.lower()
    archive = find_cache("archives") / expected
    if archive.exists() and lock.digest(archive) == expected:
        return archive
    url = plugin.url if urllib.parse.urlsplit(plugin.url).scheme else (base / plugin.url).as_uri()
    with tempfile.TemporaryDirectory(dir=archive.parent) as folder:
        partial = pathlib.Path(folder, "archive")
        try:
            with (
                urllib.request.urlopen(url, timeout=DOWNLOAD_TIMEOUT_S) as response,
                open(partial, "wb") as file,
            ):
                shutil.copyfileobj(response, file)
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise Refused(f"cannot download {plugin.url}: {error}") from error
        if (found := lock.digest(partial)) != expected:
            raise Refused(
                f"{plugin.url} has the sha256 {found}, but dist.toml says {expected}. Nothing was built"
            )
        partial.replace(archive)
    return archive


def unpack(archive: pathlib.Path, target: pathlib.Path) -> pathlib.Path:
    """Returns the archive's only directory, or else `target`. Neither unpacker writes outside of `target`."""
    try:
        with open(archive, "rb") as file:
            is_zip = file.read(4) == b"PK\x03\x04"
        if is_zip:
            with zipfile.ZipFile(archive) as opened:
                for member in opened.infolist():
                    extracted = opened.extract(member, target)
                    if member.external_attr >> 16 & 0o100:
                        os.chmod(extracted, 0o755)
        else:
            run(
                "tar",
                "--extract",
                "--no-same-owner",
                "--force-local",
                "--file",
                archive,
                "--directory",
                target,
            )
    except (Refused, zipfile.BadZipFile) as reason:
        raise Refused(f"cannot unpack the archive, which must be a tar or zip file: {reason}") from reason
    entries = [entry for entry in target.iterdir() if not entry.name.startswith((".", "__MACOSX"))]
    return entries[0] if len(entries) == 1 and entries[0].is_dir() and not entries[0].is_symlink() else target


def is_project(folder: pathlib.Path) -> bool:
    return any((folder / name).exists() for name in ("CMakeLists.txt", "Cargo.toml"))


def build(plugin: Plugin, source: pathlib.Path, results: pathlib.Path) -> pathlib.Path:
    project = source / plugin.subdirectory
    if not is_project(project):
        raise Refused(
            f"plugin {plugin.id}: its sources have neither a CMakeLists.txt nor a Cargo.toml at the top: "
            + ("set path to the project's directory" if plugin.path else 'set subdirectory = "PATH"')
        )
    built = build_libraries(f"plugin {plugin.id}", source, project, results)
    if plugin.id not in built:
        raise Refused(f"plugin {plugin.id}: its sources contain only {', '.join(built)}: correct the id")
    return built[plugin.id]


def build_libraries(
    subject: str, source: pathlib.Path, project: pathlib.Path, results: pathlib.Path
) -> dict[str, pathlib.Path]:
    """Returns the libraries by ID. They contain no name of a temporary directory, so a second build has the same bytes."""
    defaults = {
        "CMAKE_BUILD_TYPE": "RelWithDebInfo",
        "CMAKE_BUILD_PARALLEL_LEVEL": str(len(os.sched_getaffinity(0))),
    }
    environment = defaults | {
        key: value for key, value in os.environ.items() if not key.endswith("CTL_WRITE_OUT")
    }
    renames = {source: "source", results: "build"}
    for name in ("CFLAGS", "CXXFLAGS"):
        flags = [f'"-ffile-prefix-map={old}={new}"' for old, new in renames.items()]
        environment[name] = " ".join([environment.get(name, ""), *flags])
    environment["LDFLAGS"] = f"-Wl,--build-id {environment.get('LDFLAGS', '')}"
    flags = [f"--remap-path-prefix={old}={new}" for old, new in renames.items()]
    flags.append("-Clink-arg=-Wl,--build-id")
    environment["CARGO_ENCODED_RUSTFLAGS"] = "\x1f".join([*environment.get("RUSTFLAGS", "").split(), *flags])
    command: list[str | pathlib.Path] = [
        tree.PREFIX / "bin/keywayctl",
        "plugin",
        "build",
        project,
        "--build-dir",
        results,
    ]
    done = subprocess.run(
        command, capture_output=True, text=True, errors="replace", cwd=project, env=environment, check=False
    )
    if done.returncode != 0:
        raise Refused(f"{subject} does not build:\n{done.stderr}".rstrip())
    return {tree.inspect_plugin(file)["id"]: file for file in map(pathlib.Path, done.stdout.splitlines())}


def read_compilers(library: str) -> str:
    """Another compiler gives other bytes, so the lock names it to explain such a difference."""
    comments = run("readelf", "--string-dump=.comment", library)
    return "; ".join(sorted(re.findall(r"(?m)^\s*\[\s*\w+\]\s+(.*)$", comments))) or "an unknown compiler"


def describe_for_spdx(plugin: Origin) -> dict[str, Any]:
    """Returns the fields that say where a plugin of the lock comes from."""
    if "source_sha256" in plugin:
        checksums = [{"algorithm": "SHA256", "checksumValue": plugin["source_sha256"]}]
        location = plugin["source"] if re.match("https?://", plugin["source"]) else "NOASSERTION"
        return {
            "downloadLocation": location,
            "checksums": checksums,
            "sourceInfo": f"built from {plugin['source']}",
        }
    if "commit" not in plugin:
        return {"sourceInfo": f"built from {plugin['source']}"} if "source" in plugin else {}
    changes = ", with uncommitted changes" if plugin.get("modified") else ""
    fields = {"sourceInfo": f"built from {plugin['source']} at commit {plugin['commit']}{changes}"}
    if re.match(r"git\+(https?|ssh|git)://", plugin["source"]):
        fragment = f"#{plugin['subdirectory']}" if "subdirectory" in plugin else ""
        fields["downloadLocation"] = f"{plugin['source']}@{plugin['commit']}{fragment}"
    return fields
