# SPDX-License-Identifier: Apache-2.0
"""dist.toml builds plugins from a directory, a git revision or an archive."""

import hashlib
import json
import shutil
import tomllib

import pytest

from harness import paths
from harness.distribution import NAME, run, write_files

pytestmark = pytest.mark.skipif(bool(paths.SANITIZED), reason="distributions are made of release builds")


def call(folder, *words):
    code, text = run(folder, *words)
    assert code == 0, text
    return text.strip()


def commit_and_tag(project):
    call(project, "git", "add", "--all")
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    call(project, "git", *identity, "commit", "--allow-empty", "--message=change")
    call(project, "git", "tag", "--force", "v1")
    return call(project, "git", "rev-parse", "HEAD")


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    call(tmp_path, "keywayctl", "plugin", "new", "metrics", "my-metrics", "--lang=c")
    call(tmp_path / "my-metrics", "git", "init")
    return tmp_path / "my-metrics"


def write_spec(folder, keys):
    write_files(folder, **{', "tar.zst", "deb", "oci"': ""})
    with open(folder / "dist.toml", "a") as file:
        file.write(f'\n[[plugin]]\nid = "my-metrics"\n{keys}\n[checks]\nconformance = "off"\nsmoke = false\n')


@pytest.fixture
def fetch(project, monkeypatch):
    """fetch(**keys) returns the sources and their record, without a build."""
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    import sources
    import spec

    targets = (project.parent / f"fetched-{number}" for number in range(100))

    def fetch_sources(**keys):
        plugin = spec.Plugin("my-metrics", **keys)
        assert sources.check_keys(plugin)
        return sources.fetch(plugin, project.parent, next(targets))

    return fetch_sources


@pytest.mark.slow
def test_a_git_tag_is_built_reproducibly_and_its_move_is_noticed(project, tmp_path):
    (project / "helper.c").write_text("int help(void) { return 1; }\n")
    with open(project / "CMakeLists.txt", "a") as file:
        file.write("add_library(helper SHARED helper.c)\n")
        file.write("target_link_libraries(my-metrics PRIVATE -Wl,--no-as-needed helper)\n")
    commit = commit_and_tag(project)
    write_spec(tmp_path, f'git = "file://{project}"\nrev = "v1"')

    call(tmp_path, "keywayctl", "dist", "build", "dist.toml")
    call(tmp_path, "keywayctl", "dist", "build", "dist.toml", "--locked")

    result = tmp_path / "dist" / NAME
    assert (result / "lib/keyway/plugins/my-metrics.so").exists()
    assert (result / "lib/libhelper.so").exists()
    call(tmp_path, "keywayctl", "dist", "verify", result)
    assert tomllib.loads((tmp_path / "dist.lock").read_text())["plugin"][-1]["commit"] == commit
    packages = json.loads((result / "share/keyway/sbom.spdx.json").read_text())["packages"]
    assert commit in next(one for one in packages if one["name"] == "plugin-my-metrics")["sourceInfo"]

    with open(project / "CMakeLists.txt", "a") as file:
        file.write(
            f'file(TOUCH "{tmp_path}/ran")\nmessage(FATAL_ERROR "a broken build in ${{CMAKE_SOURCE_DIR}}")\n'
        )
    moved = commit_and_tag(project)
    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml", "--locked")
    assert code == 1
    assert f"its commit is {moved}, but dist.lock has {commit}" in text
    assert not (tmp_path / "ran").exists()
    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")
    assert code == 1
    assert "a broken build" in text
    assert (
        f"{tmp_path}/cache/keyway/sources/builds/" in text
    )  # Any user could put files above a project in /tmp.


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("cargo") is None, reason="cargo is not installed")
def test_a_rust_project_builds_after_a_clone(tmp_path):
    call(tmp_path, "keywayctl", "plugin", "new", "metrics", "my-metrics", "--lang=rust")
    project = tmp_path / "my-metrics"
    assert str(paths.BUILD) not in (project / "Cargo.toml").read_text()
    call(project, "git", "init")
    commit_and_tag(project)
    call(tmp_path, "git", "clone", project, "clone")
    assert not (tmp_path / "clone/keyway-sdk").exists()

    assert "clone/target/release/libmy_metrics.so" in call(tmp_path, "keywayctl", "plugin", "build", "clone")


def test_only_a_full_hash_is_taken_from_the_cache(project, fetch):
    commit = commit_and_tag(project)
    for rev in ("v1", "HEAD", commit[:10]):
        assert fetch(git="my-metrics", rev=rev)[1]["commit"] == commit
    shutil.rmtree(project)

    assert (fetch(git="my-metrics", rev=commit)[0] / "CMakeLists.txt").exists()
    with pytest.raises(Exception, match="cannot fetch v1"):
        fetch(git="my-metrics", rev="v1")


def test_an_unknown_or_ambiguous_revision_is_refused(project, fetch):
    commit_and_tag(project)
    call(project, "git", "branch", "v1")
    commit_and_tag(project)
    for rev, message in (
        ("v1", "both a tag and a branch"),
        ("v2", "has no commit"),
        ("--all", "has no commit"),
    ):
        with pytest.raises(Exception, match=message):
            fetch(git="my-metrics", rev=rev)


@pytest.mark.parametrize("form", ["gztar", "zip"])
def test_an_archive_is_verified_and_cached(project, fetch, tmp_path, form):
    archive = tmp_path / shutil.make_archive(str(tmp_path / "sources"), form, tmp_path, project.name)
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    with pytest.raises(Exception, match=f"has the sha256 {digest}"):
        fetch(url=archive.name, sha256="0" * 64)
    assert fetch(url=archive.as_uri(), sha256=digest.upper())[1]["source_sha256"] == digest
    archive.unlink()

    assert (fetch(url=archive.name, sha256=digest)[0] / "CMakeLists.txt").exists()
    with pytest.raises(Exception, match="no subdirectory"):
        fetch(url=archive.name, sha256=digest, subdirectory="..")


def test_a_directory_records_its_commit_and_changes(project, fetch):
    assert fetch(path="my-metrics")[1] == {"source": "path+my-metrics"}
    commit = commit_and_tag(project)
    (project / "dist.lock").write_text("")
    commit_and_tag(project)
    assert fetch(path="my-metrics")[1] == {"source": "path+my-metrics", "commit": commit, "modified": False}
    (project / "README.md").write_text("")
    assert fetch(path="my-metrics")[1]["modified"]


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"git": "a"}, "git and rev need each other"),
        ({"path": "a", "file": "b"}, "exclude each other"),
        ({"url": "a.tar"}, "url needs sha256"),
        ({"path": "a", "sha256": "0"}, "applies only to"),
        ({"path": "absent"}, "is not a directory"),
        ({"git": "https://token@127.0.0.1:1/a", "rev": "v1"}, "contains credentials"),
    ],
)
def test_keys_that_do_not_fit_are_refused(fetch, keys, message):
    with pytest.raises(Exception, match=message):
        fetch(**keys)
