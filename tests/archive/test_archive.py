# SPDX-License-Identifier: Apache-2.0
"""The tests of `make test-archive`. They need root, and use etcd's ports in a network namespace of their own."""

import ctypes
import gzip
import hashlib
import json
import lzma
import re
import shutil
import signal
import ssl
import subprocess
import urllib.request

import pytest
from old_system import LIBC_HOOKS, SYSROOT, OldSystem, serve_names

from harness import paths, peers, pki
from harness.cluster import wait_until
from harness.faulty_plugin import build_faulty_plugin
from harness.launcher import Launched
from harness.strict_s3 import StrictStore
from harness.toolchain_root import TOOLCHAIN, find_complete_archive, install_toolchain

pytestmark = [pytest.mark.disk, pytest.mark.machine_network]
CLONE_NEWNET = 0x40000000
PATIENT = ["--dial-timeout=60s", "--command-timeout=60s"]
DEBIAN_BUNDLE, RHEL_BUNDLE = "etc/ssl/certs/ca-certificates.crt", "etc/pki/tls/certs/ca-bundle.crt"
PROGRAMS = ["etcd", "etcdctl", "etcdutl", "keywayd", "keywayctl"]


@pytest.fixture(scope="module", autouse=True)
def private_network():
    # Both need the network the first time.
    peers.etcd()
    install_toolchain()
    libc = ctypes.CDLL(None)
    with open("/proc/self/ns/net") as original:
        assert libc.unshare(CLONE_NEWNET) == 0, "these tests need root"
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        with serve_names():
            yield
        assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


def find_archive(suffix):
    (archive,) = paths.PACKAGES.glob(f"keyway-*-linux-amd64{suffix}")
    return archive


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=paths.PACKAGES, check=True)
    archive = find_archive(".tar.xz")
    folder = tmp_path_factory.mktemp("unpacked")
    subprocess.run(["tar", "xf", archive], cwd=folder, check=True)
    yield folder / archive.name.removesuffix(".tar.xz")
    shutil.rmtree(folder)


@pytest.fixture
def system(tmp_path, unpacked):
    made = OldSystem(tmp_path, unpacked)
    yield made
    for server in made.servers:
        server.kill()
        print(server.output())
    shutil.rmtree(made.work)


def ctl(system, *words, **options):
    return system.run("etcdctl", *PATIENT, *words, **options)


def stop(server):
    server.process.terminate()
    assert server.wait_exit() == 0


def issue_certificate(system):
    authority = pki.Authority(system.root.parent, "authority")
    issued = authority.issue(
        "member", ["IP:127.0.0.1", "DNS:from-hosts.test", "DNS:from-dns.test", "DNS:cluster.test"]
    )
    for source, name in [(authority.cert, "ca.pem"), (issued.cert, "cert.pem"), (issued.key, "key.pem")]:
        shutil.copy(source, system.work / name)
    system.give_work_to_user()
    return authority.cert


def make_tls_flags(port):
    urls = [
        f"--listen-client-urls=https://127.0.0.1:{port}",
        f"--advertise-client-urls=https://from-dns.test:{port}",
    ]
    return [*urls, "--cert-file=cert.pem", "--key-file=key.pem"]


def test_the_small_archive_is_less_than_half_of_the_complete_one():
    assert find_archive(".tar.xz").stat().st_size < find_complete_archive().stat().st_size / 2


def test_both_formats_have_the_same_contents_and_a_checksum():
    xz, gz = find_archive(".tar.xz"), find_archive(".tar.gz")
    with lzma.open(xz) as first, gzip.open(gz) as second:
        assert hashlib.file_digest(first, "sha256").digest() == hashlib.file_digest(second, "sha256").digest()
    listed = (paths.PACKAGES / "SHA256SUMS").read_text().split()[1::2]
    assert set(listed) == {xz.name, gz.name, find_complete_archive().name}


@pytest.mark.parametrize("suffix", [".tar.xz", ".tar.gz"])
def test_each_program_works_if_it_is_extracted_alone(system, unpacked, suffix):
    system.programs = system.work / "programs"
    system.programs.mkdir()
    for name in PROGRAMS:
        empty = system.work / f"only-{name}"
        empty.mkdir()
        command = ["tar", "xf", find_archive(suffix), "--strip-components=1", f"{unpacked.name}/{name}"]
        subprocess.run(command, cwd=empty, check=True)
        (empty / name).rename(system.programs / name)

    server = system.start("etcd").wait_ready()
    ctl(system, "put", "key", "value")
    ctl(system, "snapshot", "save", "backup.db")
    stop(server)
    system.run("etcdutl", "snapshot", "restore", "backup.db", "--data-dir=restored")
    system.start("keywayd", "--etcd-flags", "--data-dir=restored").wait_ready()

    assert system.run("keywayctl", *PATIENT, "get", "key") == "key\nvalue\n"


def test_the_archive_has_the_licenses_of_its_libraries(unpacked):
    libraries = [
        "absl",
        "c-ares",
        "cli11",
        "crypt",
        "event",
        "expat1",
        "lmdb",
        "nghttp2",
        "protobuf",
        "ssl",
        "yaml",
        "zstd",
    ]
    for name in [
        "keyway",
        "gcc",
        "zlib1g-dev",
        "common-licenses/LGPL-2.1",
        *(f"lib{name}-dev" for name in libraries),
    ]:
        assert "copyright" in (unpacked / "licenses" / name).read_text().lower(), name
    _, *packages = json.loads((unpacked / "sbom.spdx.json").read_text())["packages"]
    assert [one["name"] for one in packages if one["licenseDeclared"] == "NOASSERTION"] == []


def test_the_readmes_lead_to_the_manual_and_no_link_is_broken(unpacked):
    for name in ("README.md", "README-archive.md"):
        assert "](Documentation/start/migrate-from-etcd.md" in (unpacked / name).read_text()
    for page in unpacked.rglob("*.md"):
        prose = re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL)
        for target in re.findall(r"\]\(([\w./-]+)[#)]", prose):
            assert (page.parent / target).exists(), f"{page}: {target}"


def test_the_examples_need_only_the_plugins_of_the_archive(unpacked, tmp_path):
    examples = shutil.copytree(unpacked / "examples", tmp_path / "examples")
    subprocess.run(["./make-certs.sh"], cwd=examples / "mtls", check=True)
    configs = list(examples.rglob("*.toml"))
    assert len(configs) == 7
    for config in configs:
        command = [unpacked / "keywayd", "--config", config, "--check-config"]
        subprocess.run(command, cwd=config.parent, check=True)


def test_the_services_run_the_programs_where_the_manual_puts_them(unpacked):
    for unit, program in [("keyway.service", "keywayd"), ("keyway-migrate.service", "keywayctl")]:
        text = (unpacked / "systemd" / unit).read_text()
        assert f"ExecStart=/usr/local/bin/{program} " in text and "/usr/bin/" not in text


def test_plugin_list_needs_no_plugin_folder(system):
    assert json.loads(system.run("keywayctl", "plugin", "list", "-w", "json")) == []


@pytest.mark.parametrize(
    "command",
    [
        "keywayctl dist build dist.toml",
        "keywayctl plugin new storage mine",
        "keywayctl plugin test mine.so",
        "keywayd --config=/etc/storage-rocksdb.toml",
        "keywayd --config=/etc/transport-grpc.toml",
    ],
)
def test_a_missing_part_names_the_complete_archive(system, unpacked, command):
    for plugin in ("storage-rocksdb", "transport-grpc"):
        section = f'[{plugin.partition("-")[0]}]\nplugin = "{plugin}"\n'
        system.write(f"etc/{plugin}.toml", (unpacked / "keyway.toml").read_text() + section)

    assert "linux-amd64-complete.tar.gz" in system.run(*command.split(), succeeds=False)


def test_no_script_or_template_is_taken_from_the_folder_above(unpacked, tmp_path):
    (tmp_path / "archive").mkdir()
    program = shutil.copy(unpacked / "keywayctl", tmp_path / "archive")
    shutil.copytree(paths.ROOT / "sdk/templates", tmp_path / "share/keyway/templates")
    shutil.copytree(paths.ROOT / "packaging/dist", tmp_path / "share/keyway/dist")
    for words in ("dist build dist.toml", "plugin new storage mine"):
        done = subprocess.run([program, *words.split()], cwd=tmp_path, capture_output=True, text=True)
        assert done.returncode == 1 and "use the complete archive" in done.stderr


def test_the_executable_is_hardened_and_exports_only_its_hooks(unpacked):
    listing = subprocess.check_output(["readelf", "-Wdln", "--dyn-syms", unpacked / "etcd"], text=True)
    assert "NOW PIE" in listing and "GNU_RELRO" in listing and re.search(r"GNU_STACK.* RW ", listing)
    assert "Build ID: " in listing
    assert "RPATH" not in listing and "RUNPATH" not in listing
    assert set(re.findall(r"FUNC +\w+ +\w+ +\d+ (.*)", listing)) == LIBC_HOOKS


def start_with_faulty_plugin(system, unpacked, fault, site):
    shutil.copy(TOOLCHAIN / "lib/libgcc_s.so.1", system.root / "lib64")  # glibc loads it in pthread_exit().
    flags = [f"--sysroot={SYSROOT}", f"-B{SYSROOT}/usr/lib64", f"-L{SYSROOT}/usr/lib64"]
    build_faulty_plugin(system.root / "usr/local/lib/keyway/plugins", "KW_ADMISSION", *flags)
    config = (unpacked / "keyway.toml").read_text().replace("/var/lib/keyway", "/srv/data")
    system.write("etc/keyway.toml", config.replace('"cheap"', '"off"') + '[[admission]]\nplugin = "faulty"\n')
    return system.start("keywayd", "--config=/etc/keyway.toml", FAULT=fault, FAULT_SITE=site)


@pytest.mark.parametrize(
    ("fault", "site", "verdict", "status"),
    [
        ("exit", "load", "library.load called exit(0)", 3),
        ("quick_exit", "start", "kw_plugin.start called quick_exit()", 3),
        ("pthread_exit", "load", "library.load ended in std::terminate", 3),
        ("pthread_exit", "start", "kw_plugin.start crashed with SIGABRT", -signal.SIGABRT),
        ("crash", "start", "kw_plugin.start crashed with SIGSEGV", -signal.SIGSEGV),
        ("overflow", "thread", "started in kw_plugin.start, overflowed the stack", -signal.SIGSEGV),
    ],
)
def test_a_plugin_that_ends_the_process_is_named(system, unpacked, fault, site, verdict, status):
    server = start_with_faulty_plugin(system, unpacked, fault, site)

    assert server.wait_exit() == status
    assert re.search(f"plugin faulty broke the contract: .*{re.escape(verdict)}", server.output())


def test_a_plugin_may_end_its_own_thread_and_its_file_may_be_overwritten(system, unpacked):
    server = start_with_faulty_plugin(system, unpacked, "pthread_exit", "thread").wait_ready()

    system.write("usr/local/lib/keyway/plugins/faulty.so", "")

    assert ctl(system, "put", "key", "value") == "OK\n"
    stop(server)


def test_the_backports_behave_like_glibc(system, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(paths.ROOT / "packaging/dist")
    import portable

    source = paths.ROOT / "tests/archive/backports_probe.cc"
    subprocess.run(
        [
            "c++",
            "-std=c++23",
            "-D_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1",
            "-c",
            source,
            "-o",
            tmp_path / "probe.o",
        ],
        check=True,
    )
    portable.link_with_sysroot(paths.ROOT, SYSROOT, [tmp_path / "probe.o"], tmp_path / "probe")
    system.programs = tmp_path

    expected = [
        "waits 1",
        "catches 2",
        "heap 8",
        "signals TERM SYS",
        "errors EIO ENOSPC",
        "random 1",
        "closed -1",
    ]
    assert system.run("probe").splitlines() == ["glibc 2.28", *expected]
    assert subprocess.check_output([tmp_path / "probe"], text=True).splitlines()[1:] == expected


def test_tls_logins_metrics_and_a_restore(system):
    context = ssl.create_default_context(cafile=issue_certificate(system))
    server = system.start("etcd", *make_tls_flags(2379)).wait_ready()
    tls = ["--endpoints=https://from-hosts.test:2379", "--cacert=ca.pem"]
    for command in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
        ctl(system, *tls, *command.split())
    ctl(system, *tls, "--user=root:secret", "put", "key", "value")
    with urllib.request.urlopen("https://127.0.0.1:2379/metrics", context=context, timeout=60) as response:
        assert b"\netcd_server_has_leader 1\n" in response.read()

    ctl(system, *tls, "--user=root:secret", "snapshot", "save", "backup.db")
    stop(server)
    assert json.loads(system.run("etcdutl", "snapshot", "status", "backup.db", "-w", "json"))["revision"] == 2
    system.run("etcdutl", "snapshot", "restore", "backup.db", "--data-dir=restored")
    system.run("etcdutl", "defrag", "--data-dir=restored")
    system.start("etcd", "--data-dir=restored", *make_tls_flags(2379)).wait_ready()

    assert ctl(system, *tls, "--user=root:secret", "get", "key") == "key\nvalue\n"
    assert "authentication failed" in ctl(system, *tls, "--user=root:wrong", "get", "key", succeeds=False)


@pytest.mark.parametrize("bundle", [DEBIAN_BUNDLE, RHEL_BUNDLE])
def test_members_and_clients_resolve_names_and_trust_the_system_roots(system, bundle):
    system.write(bundle, issue_certificate(system).read_text())
    members = {"a": ("from-dns.test", 2380), "b": ("from-hosts.test", 2390)}
    urls = {name: f"https://{host}:{port}" for name, (host, port) in members.items()}
    for name, (_, port) in members.items():
        flags = [
            f"--name={name}",
            f"--initial-cluster=a={urls['a']},b={urls['b']}",
            "--election-timeout=5000",
        ]
        flags += [
            f"--listen-peer-urls=https://127.0.0.1:{port}",
            f"--initial-advertise-peer-urls={urls[name]}",
        ]
        system.start(
            "etcd", *flags, "--peer-cert-file=cert.pem", "--peer-key-file=key.pem", *make_tls_flags(port - 1)
        )
    for server in system.servers:
        server.wait_ready()

    ctl(system, "--discovery-srv=cluster.test", "put", "key", "value")
    get = ["--endpoints=https://from-dns.test:2389", "get", "key"]
    assert ctl(system, *get) == "key\nvalue\n"
    (system.root / bundle).unlink()
    assert "certificate" in system.run("keywayctl", *PATIENT, *get, succeeds=False)


def test_keywayd_alone_restores_a_backup_at_its_start(system, unpacked):
    server = system.start("keywayd", "--etcd-flags", "--data-dir=first").wait_ready()
    system.run("keywayctl", *PATIENT, "put", "key", "value")
    stop(server)
    system.run("keywayctl", "export", "backup.db", "--data-dir=first")
    config = (unpacked / "keyway.toml").read_text().replace("/var/lib/keyway", "/srv/second")
    system.write(
        "etc/keyway.toml",
        config.replace("[cluster]\n", '[cluster]\nstate = "auto"\nrestore_from = ["/srv/backup.db"]\n'),
    )

    system.start("keywayd", "--config=/etc/keyway.toml").wait_ready()

    assert ctl(system, "get", "key") == "key\nvalue\n"


def test_keywayctl_alone_runs_a_test_server(unpacked, tmp_path):
    renamed = shutil.copy(unpacked / "keywayctl", tmp_path / "keywayctl-1.0")
    with subprocess.Popen(
        [renamed, "test-server"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as server:
        try:
            put = [
                renamed,
                *PATIENT,
                f"--endpoints={server.stdout.readline().strip()}",
                "put",
                "key",
                "value",
            ]
            assert subprocess.check_output(put) == b"OK\n"
        finally:
            server.terminate()


def test_etcd_alone_compresses_rotated_logs(system):
    (system.work / "etcd.log").write_text("old\n" * (1 << 18))
    system.give_work_to_user()
    rotation = '--log-rotation-config-json={"maxsize": 1, "compress": true}'

    system.start("etcd", "--log-outputs=etcd.log", "--enable-log-rotation", rotation)

    wait_until(
        "the old log is compressed", lambda: [path.suffix for path in system.work.glob("etcd-*")] == [".gz"]
    )


def test_a_backup_reaches_s3_through_the_libcurl_of_the_system(system, unpacked):
    system.start("etcd").wait_ready()
    with StrictStore() as store:
        save = [unpacked / "keywayctl", *PATIENT, "snapshot", "save", "s3://backups/full.db"]
        subprocess.run(save, env=store.environment(), check=True)
        status = [unpacked / "keywayctl", "snapshot", "status", "s3://backups/full.db", "-w", "json"]
        assert json.loads(subprocess.check_output(status, env=store.environment()))["totalKey"] == 0


def test_the_commands_of_the_readme_work(unpacked):
    script = "".join(re.findall(r"```sh\n(.*?)```", (unpacked / "README-archive.md").read_text(), re.DOTALL))
    # Files above the unpacked folder may belong to anybody, and must have no effect.
    (unpacked.parent / "share/keyway").mkdir(parents=True)
    (unpacked.parent / "share/keyway/dist.lock").write_text("invalid")
    command = ["unshare", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", script]
    environment = {"PATH": "/usr/bin:/bin", "KEYWAYCTL_COMMAND_TIMEOUT": "60s"}

    output = subprocess.check_output(command, cwd=unpacked, env=environment, text=True, timeout=300)

    assert output.endswith("greeting\nhello\n")


def test_etcd_alone_adopts_the_data_of_a_real_etcd(system, tmp_path):
    real = Launched(tmp_path / "real.log", [f"--data-dir={system.work}/data"], program=peers.etcd())
    system.servers.append(real)
    real.wait_ready()
    ctl(system, "put", "key", "value")
    before = json.loads(ctl(system, "get", "key", "-w", "json"))["kvs"]
    real.process.terminate()
    real.wait_exit()
    system.give_work_to_user()

    server = system.start("etcd", "--data-dir=data", "--adopt-etcd-data").wait_ready()

    assert json.loads(ctl(system, "get", "key", "-w", "json"))["kvs"] == before
    ctl(system, "put", "key", "newer")
    stop(server)
    system.run("etcdutl", "export", "back.db", "--data-dir=data")
    assert json.loads(system.run("etcdutl", "snapshot", "status", "back.db", "-w", "json"))["revision"] == 3


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ('"tar.gz"', '"deb"', "work only together"),
        ('"tar.xz", "tar.gz"', '"tar.xz", "complete.tar.gz"', "work only together"),
        ('"portable"', '"static"', "work only together"),
        ('"etcdutl"', '"keyway-plugin-test"', "keyway-plugin-test is not portable"),
        (
            "[checks]",
            '[[plugin]]\nid = "mine"\nfile = "mine.so"\n[checks]',
            "cannot contain third-party plugins",
        ),
    ],
)
def test_an_impossible_archive_is_refused(tmp_path, old, new, error):
    file = tmp_path / "dist.toml"
    file.write_text((paths.ROOT / "packaging/standard/archive.toml").read_text().replace(old, new))

    done = subprocess.run([paths.KEYWAYCTL, "dist", "build", file], capture_output=True, text=True)

    assert done.returncode == 1 and error in done.stderr
