# SPDX-License-Identifier: Apache-2.0
"""keywayctl dist: the commands of docs/extend/distribution.md, and what an integrator relies on."""

import hashlib
import json
import re
import shutil
import tomllib

import pytest

from harness import paths
from harness.distribution import NAME, commands, flip, run, write_files
from harness.faulty_plugin import build_faulty_plugin, resolve_crash_trace
from harness.root import Root, minimal_debian

pytestmark = pytest.mark.disk  # The builds are large.

PLUGINS = paths.BUILD / "lib" / "keyway" / "plugins"


def add_to_files(folder, observer):
    with open(folder / "dist.toml", "a") as file:
        file.write(f'\n[[plugin]]\nid = "{observer}"\nfile = "{observer}.so"\n')
        file.write('[checks]\nconformance = "off"\n')
    with open(folder / "keyway.toml", "a") as file:
        file.write(f'\n[[metrics]]\nplugin = "{observer}"\n')


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """A folder in which the commands of the page were run. The test of a second build covers --locked."""
    if paths.SANITIZED or not paths.KEYWAYCTL.exists():
        pytest.skip("distributions are made of release builds")
    folder = tmp_path_factory.mktemp("dist")
    write_files(folder)
    for command in commands():
        if "--locked" in command:
            continue
        code, text = run(folder, "bash", "-euc", command)
        assert code == 0, f"{command}: {text}"
    return folder


def test_it_runs_on_a_minimal_debian_wherever_it_is_copied(built, make_root):
    root = make_root(minimal_debian())
    assert "absl" not in root.run("ls", "/usr/lib/x86_64-linux-gnu")
    shutil.copytree(built / "dist" / NAME, root.folder / "copied")
    programs = "/run/test/copied/bin"

    node = root.serve(f"{programs}/keywayd", "--config", "/run/test/copied/etc/keyway/keyway.toml")

    assert root.run(f"{programs}/keywayctl", "put", "greeting", "hello") == "OK\n"
    assert root.run(f"{programs}/keywayctl", "get", "greeting") == "greeting\nhello\n"
    assert root.run(f"{programs}/keywayctl", "dist", "verify", "/run/test/copied").endswith(
        "match the lock file\n"
    )
    Root.stop(node)


def compile_plugin(folder, more="", *words):
    """A plugin of somebody else's, my-metrics.so."""
    template = (paths.ROOT / "sdk/templates/metrics/c/@NAME@.c").read_text()
    source = template.replace("@NAME@", "my-metrics").replace("PLUGIN_ID", "my_metrics")
    (folder / "plugin.c").write_text(source + more)
    code, text = run(folder, "gcc", "-shared", "-fPIC", "-fvisibility=hidden", "plugin.c",
                     "-o", "my-metrics.so", f"-I{paths.ROOT}/sdk/include", f"-I{paths.ROOT}/sdk/cpp",
                     f"-Wl,--version-script={paths.ROOT}/cmake/plugin.version", *words)  # fmt: skip
    assert code == 0, text


def test_a_plugin_that_timed_out_is_told_with_the_key_that_gives_it_longer(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    import spec
    import tree

    monkeypatch.setattr(tree, "PREFIX", paths.BUILD)
    compile_plugin(tmp_path, "#include <unistd.h>\n__attribute__((constructor)) static void wait(void) { sleep(2); }")
    plugin, manifest = spec.Plugin("my-metrics"), {"provides": ["keyway.observer/1"]}

    with pytest.raises(spec.Refused, match=r"timed out: the test did not finish within 1 s \(\[checks\] time_limit\)"):
        tree.check_plugin(plugin, tmp_path / "my-metrics.so", manifest, spec.Checks(time_limit=1))


def test_a_library_that_the_builder_preloads_is_not_a_dependency(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    import elf

    compile_plugin(tmp_path)
    monkeypatch.setenv("LD_PRELOAD", str(tmp_path / "my-metrics.so"))

    libraries, glibc = elf.needed_libraries([paths.KEYWAYD])

    assert "libc.so.6" in glibc
    assert "my-metrics.so" not in libraries


def test_linked_statically_it_is_one_program_with_the_chosen_plugins(built, make_root, tmp_path):
    """Whatever is chosen; that of somebody else lies beside it."""
    cache = paths.ROOT / "build" / "CMakeCache.txt"
    before = cache.read_text()
    static = f'link = "static"\nsource = "{paths.ROOT}"\nprograms = ["keywayd", "keywayctl", "etcd"]\n'
    static += 'formats = ["dir"] # ['
    write_files(tmp_path, **{"formats = [": static})
    compile_plugin(tmp_path)
    add_to_files(tmp_path, "my-metrics")
    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")
    assert code == 0, text
    result = tmp_path / "dist" / NAME
    assert [path.name for path in (result / "lib").rglob("*.so*")] == ["my-metrics.so"]
    assert "libssl-dev" in (result / "share/keyway/sbom.spdx.json").read_text()
    assert cache.read_text() == before
    assert "Build ID: " in run(tmp_path, "readelf", "--notes", result / "bin/keywayd")[1]
    root = make_root(minimal_debian())
    shutil.copytree(result, root.folder / "one")

    node = root.serve("/run/test/one/bin/keywayd", "--config", "/run/test/one/etc/keyway/keyway.toml")

    assert root.run("/run/test/one/bin/keywayctl", "put", "greeting", "hello") == "OK\n"
    Root.stop(node)
    root.run("/run/test/one/bin/etcd", "--version")


def test_its_package_installs_and_serves(built, make_root):
    root = make_root()
    shutil.copy(built / "dist" / f"{NAME}.deb", root.folder)

    root.run("dpkg", "--no-triggers", "--install", f"/run/test/{NAME}.deb")

    user = ["setpriv", "--reuid=keyway", "--regid=keyway", "--clear-groups"]
    node = root.serve(*user, "/usr/bin/keywayd", "--config", "/etc/keyway/keyway.toml")
    assert root.run("keywayctl", "put", "greeting", "hello") == "OK\n"
    Root.stop(node)


def test_the_manual_resolves_a_crash_with_the_kept_symbols(built, make_cluster, tmp_path):
    program = built / "dist" / NAME / "bin/keywayd"
    options = {"storage": "lmdb", "tls": "0", "encryption": "0", "check": "off", "has_passwords": False}
    node = make_cluster(1, start=False, of="keyway", program=program, **options).one
    node.cluster.BAD_LOG = re.compile("CHECK failed")
    library = build_faulty_plugin(tmp_path, "KW_ADMISSION")
    config = (program.parents[1] / "etc/keyway/keyway.toml").read_text()
    config = config.replace("/var/lib/keyway", str(node.data_dir)).replace("http://127.0.0.1:2380", node.peer_url)
    node.config = lambda: config + f'[[admission]]\nplugin = "{library}"\n'
    node.wrapper = ["prlimit", "--core=0", "env", "FAULT=crash", "FAULT_SITE=start"]
    node.launch().wait_exit()

    assert "StartInstance" not in resolve_crash_trace(node.log(), tmp_path)
    resolved = resolve_crash_trace(node.log(), tmp_path, built / "dist/symbols")
    assert re.search(r"StartInstance.* at .*host/plugins/traced_plugin\.cc:\d+", resolved), resolved


def test_every_program_and_plugin_has_its_symbol_file(built):
    root = built / "dist" / NAME
    for file in [*root.glob("bin/*"), *root.glob("lib/keyway/plugins/*")]:
        listing = run(built, "readelf", "--sections", "--notes", file)[1]
        head, rest = re.search(r"Build ID: (..)(\w+)", listing).groups()
        assert ".symtab" not in listing
        assert ".debug_line" in run(built, "readelf", "--sections", f"dist/symbols/.build-id/{head}/{rest}.debug")[1]


def test_a_changed_byte_in_any_file_is_refused_by_name(built):
    root = built / "dist" / NAME
    files = [path for path in sorted(root.rglob("*")) if path.is_file()]
    assert len(files) > 20
    for file in files:
        flip(file)
        code, text = run(built, "keywayctl", "dist", "verify", str(root))
        flip(file)
        assert code != 0 and f"{file}: was changed" in text and text.count("was changed") == 1, text
    code, text = run(built, "keywayctl", "dist", "verify", str(root))
    assert code == 0, text


def test_a_node_does_not_start_with_what_was_changed_or_added(built):
    root = built / "dist" / NAME
    start = (root / "bin/keywayd", "--check-config", "--config", root / "etc/keyway/keyway.toml")
    plugin = root / "lib/keyway/plugins/storage-lmdb.so"
    flip(plugin)
    code, text = run(built, *start)
    flip(plugin)
    assert code == 2 and f"{plugin}: was changed" in text, text
    added = root / "lib/keyway/plugins/mine.so"
    added.write_text("")
    code, text = run(built, *start)
    added.unlink()
    assert code == 2 and f"{added}: is not in share/keyway/dist.lock" in text, text
    assert run(built, *start)[0] == 0


def test_the_licence_of_all_that_is_in_it_comes_with_it(built):
    """Also of what the compiler has put into the programs from headers, which no list of libraries shows."""
    share = built / "dist" / NAME / "share/keyway"
    licences = {path.name: path.read_text() for path in (share / "licenses").iterdir() if path.is_file()}
    listed = {item["name"] for item in json.loads((share / "sbom.spdx.json").read_text())["packages"]}
    assert "Apache License" in licences["keyway"] and "absl" in str(sorted(licences))
    assert set(licences) <= listed and all(len(text) > 500 for text in licences.values())

    told = run(built, "ninja", "-C", str(paths.BUILD), "-t", "deps")[1]
    sources = r"(kernel|host|tools/(ctl|daemon)|plugins/(api-etcd|storage-lmdb|log-segmented))/.*(?<!_test|sting)\.dir/.*"
    sources += r"|CMakeFiles/keyway_headers_.*"
    found = dict(re.findall(r"^(\S+):.*\n((?:    .*\n)+)", told, re.MULTILINE))
    read = "".join(files for target, files in found.items() if re.fullmatch(sources, target))
    headers = set(re.findall(" (/usr/include/.*)", read))
    owners = {line.split(":")[0] for line in run(built, "dpkg-query", "--search", *headers)[1].splitlines()}

    def made_of(packages):
        told = run(built, "dpkg-query", "--show", "--showformat=${source:Package}\\n", *packages)[1]
        return set(told.splitlines())

    assert len(headers) > 300
    assert made_of(owners) - made_of(set(licences) - {"keyway"}) <= {"glibc", "gcc-12", "linux", "curl"}


@pytest.mark.parametrize("written, opened", [
    ('listen=["http://127.0.0.1:2379"]', ["http://0.0.0.0:2379"]),
    ('  listen = [ # both\n    "https://localhost:2379",\n    "https://10.0.0.1:99",\n  ]',
     ["https://0.0.0.0:2379", "https://10.0.0.1:99"]),
    ('listen = ["http://127.0.0.1:99", "http://[::1]:99", "http://10.0.0.1:99"]', ["http://0.0.0.0:99"]),
    ('listen = "127.0.0.1:6379"', "0.0.0.0:6379"),
    ('listen = ["unix:///run/keyway", "http://10.0.0.1:99"]', ["unix:///run/keyway", "http://10.0.0.1:99"]),
])  # fmt: skip
def test_however_it_is_written_a_container_is_reached_from_outside(monkeypatch, written, opened):
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    import image

    text = image.listen_everywhere(f'[[api]]\nplugin = "api-etcd"\n{written}\nafter = "127.0.0.1"\n')

    assert tomllib.loads(text) == {"api": [{"plugin": "api-etcd", "listen": opened, "after": "127.0.0.1"}]}


def test_an_image_that_nobody_would_reach_is_refused(built, tmp_path):
    unchecked = 'id = "api-etcd"\n[checks]\nconformance = "off"\nsmoke = false'
    image = 'formats = ["oci"] # ['
    write_files(tmp_path, **{"listen = [": "# [", "formats = [": image, 'id = "api-etcd"': unchecked})

    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")

    assert code != 0 and 'write listen = ["http://0.0.0.0:2379"]' in text, text


def test_built_again_elsewhere_it_is_the_same_to_the_bit(built, tmp_path):
    write_files(tmp_path)
    shutil.copy(built / "dist.lock", tmp_path)
    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml", "--locked", "--output", "again")
    assert code == 0, text

    def hashes(folder):
        return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest()
                for path in folder.rglob("*") if path.is_file()}  # fmt: skip

    first = hashes(built / "dist")
    assert {f"{NAME}.tar.zst", f"{NAME}.deb", f"{NAME}-image.tar"} < first.keys()
    assert hashes(tmp_path / "again") == first


def test_what_differs_from_the_lock_is_not_built(built, tmp_path):
    write_files(tmp_path, edge="edges")
    shutil.copy(built / "dist.lock", tmp_path)

    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml", "--locked")

    assert code != 0 and "file etc/keyway/keyway.toml: was" in text, text
    assert not (tmp_path / "dist" / NAME).exists()


@pytest.mark.parametrize("old, new, told", [
    ('id = "storage-lmdb"', 'id = "storage-lmbd"', "plugin storage-lmbd is not bundled with this keywayctl"),
    ('id = "storage-lmdb"', 'id = "storage-lmdb"\nsha256 = "00"', "dist.toml says 00"),
    ('id = "storage-lmdb"', 'id = "mine"\nfile = "mine.so"', "mine.so does not exist; paths are relative to"),
    ('id = "storage-lmdb"', 'id = "storage-rocksdb"', "lib/keyway/plugins/storage-lmdb.so: No such"),
    ('name = "keyway-edge"', 'name = "keyway-edge"\nglibc = "2.4"', "needs glibc 2."),
    ('name = "keyway-edge"', 'name = "keyway-edge"\nnmae = ""', "[dist] has the unknown key nmae"),
])  # fmt: skip
def test_what_is_wrong_is_named_with_its_remedy(built, tmp_path, old, new, told):
    unchecked = 'id = "api-etcd"\n[checks]\nconformance = "off"'
    write_files(tmp_path, **{old: new, 'id = "api-etcd"': unchecked, "formats = [": 'formats = ["dir"] # ['})

    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")

    assert code != 0 and told in text, text


@pytest.fixture(scope="module")
def foreign(built, tmp_path_factory):
    """A distribution with a plugin that needs a library of its author's, who has gone."""
    folder = tmp_path_factory.mktemp("foreign")
    write_files(folder, **{"formats = [": 'formats = ["dir"] # ['})
    add_to_files(folder, "my-metrics")
    vendor = folder / "vendor"
    vendor.mkdir()
    (vendor / "greet.c").write_text("int greet(void) { return 0; }")
    words = ["vendor/greet.c", "-o", "vendor/libgreet.so", "-Wl,-soname,libgreet.so"]
    code, text = run(folder, "gcc", "-shared", "-fPIC", *words)
    assert code == 0, text
    more = "extern int greet(void);\nint (*const greets)(void) = greet;\n"
    compile_plugin(folder, more, "-Lvendor", "-lgreet", f"-Wl,-rpath,{vendor}")
    code, text = run(folder, "keywayctl", "plugin", "check", "my-metrics.so")
    assert code == 0 and f"run path: {vendor} is searched" in text, text
    code, text = run(folder, "keywayctl", "dist", "build", "dist.toml")
    assert code == 0, text
    shutil.rmtree(vendor)
    return folder


def test_a_plugin_finds_its_own_library_on_another_machine(foreign):
    root = foreign / "dist" / NAME

    code, text = run(foreign, root / "bin/keywayd", "--check-config", "--config", root / "etc/keyway/keyway.toml")

    assert code == 0, text
    assert (root / "lib/libgreet.so").exists()
    assert str(foreign) not in run(foreign, "readelf", "-d", root / "lib/keyway/plugins/my-metrics.so")[1]


def test_a_build_replaces_no_folder_in_which_somebody_keeps_data(foreign):
    data = foreign / "dist" / NAME / "data" / "log"
    data.parent.mkdir()
    data.write_text("all that I have")

    code, text = run(foreign, "keywayctl", "dist", "build", "dist.toml")

    assert code != 0 and f"{data.relative_to(foreign)} was not built" in text, text
    assert data.read_text() == "all that I have"
    shutil.rmtree(data.parent)


def test_a_plugin_that_is_only_on_the_builders_machine_is_refused(built, tmp_path):
    section = f'[storage]\nplugin = "{PLUGINS}/storage-lmdb.so"\n'
    unchecked = 'id = "api-etcd"\n[checks]\nconformance = "off"'
    write_files(tmp_path, **{"[check]": f"{section}[check]", 'id = "api-etcd"': unchecked})

    code, text = run(tmp_path, "keywayctl", "dist", "build", "dist.toml")

    assert code != 0 and "is a path on the build machine" in text, text
