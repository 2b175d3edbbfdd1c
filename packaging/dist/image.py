# SPDX-License-Identifier: Apache-2.0
"""Makes a container image without a daemon: an OCI layout that `docker load` takes as well.

In it is what the Debian package of the distribution has, with glibc from this machine, and nothing else: no
shell, no package manager.

Source: OCI image specification 1.0, image-layout.md, config.md.
"""

import dataclasses
import datetime
import gzip
import hashlib
import io
import itertools
import json
import os
import re
import shutil
import subprocess
import tarfile
import tomllib

from elf import glibc_of
from spec import Refused

# For `docker run --user`. Without it Keyway runs as root, as etcd does in its image: the certificates and the
# data of a control plane belong to root.
USER = 65532
DATA = "var/lib/keyway"
SCRATCH = ("tmp", "var/tmp")
# The working directories of etcd's image, on which its users mount their volumes.
ETCD_DIRECTORIES = ("var/lib/etcd", "var/etcd")
ETCD_PROGRAMS = {"etcd": "keyway-etcd", "etcdctl": "keywayctl", "etcdutl": "keywayctl"}
# tools/etcd/container.cc implements the entry point, and relies on these two paths.
ENTRY_POINT = "usr/bin/keyway-entrypoint"
DEFAULT_CONFIG_COPY = "usr/share/keyway/image-default.toml"
AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"  # Of the package ca-certificates.
RHEL_AUTHORITIES = "/etc/pki/tls/certs/ca-bundle.crt"
# A plugin that is added later may need these, above all one that was linked with a glibc before 2.34.
GLIBC_PARTS = ["libm.so.6", "libpthread.so.0", "libdl.so.2", "librt.so.1", "libutil.so.1", "libanl.so.1", "libresolv.so.2"]
OCI = "application/vnd.oci.image"
LOOPBACK = re.compile(r"^(\w+://|)(localhost|127(\.\d+){3}|\[::1\])(?=[:/]|$)")


def add_system(root, libraries):
    """What a program finds on every other system: glibc, whom the web trusts, and who its users are."""
    libraries = list(libraries)
    for libc in [path for path in libraries if path.name == "libc.so.6"]:
        libraries += filter(os.path.exists, map(libc.with_name, GLIBC_PARTS))
        if glibc_of(libc) < (2, 34):  # It loads these libraries to resolve names.
            libraries += filter(os.path.exists, (libc.with_name(f"libnss_{name}.so.2") for name in ("files", "dns")))
    for library in dict.fromkeys(libraries):
        copy = root / str(library)[1:]
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(library, copy)
        copy.chmod(0o755)
    if bundle := next(filter(os.path.exists, (AUTHORITIES, RHEL_AUTHORITIES)), None):
        (root / AUTHORITIES[1:]).parent.mkdir(parents=True)
        shutil.copyfile(bundle, root / AUTHORITIES[1:])
    # Debian's OpenSSL looks for the default CAs under this directory.
    (root / "usr/lib/ssl").mkdir(parents=True)
    (root / "usr/lib/ssl/cert.pem").symlink_to("../../.." + AUTHORITIES)
    (root / "usr/lib/ssl/certs").symlink_to("../../../etc/ssl/certs")
    for folder in SCRATCH:
        (root / folder).mkdir(parents=True)
    (root / DATA).mkdir(parents=True)
    (root / "etc/passwd").write_text(f"root:x:0:0::/:/\nkeyway:x:{USER}:{USER}::/{DATA}:/\n")
    (root / "etc/group").write_text(f"root:x:0:\nkeyway:x:{USER}:\n")
    (root / "etc/nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files dns\n")


def add_etcd_commands(root, name):
    """Makes the image a replacement for etcd's, if the distribution has keyway-etcd."""
    programs = root / "usr/lib" / name / "bin"
    if not (programs / "keyway-etcd").exists():
        return
    (root / "usr/local/bin").mkdir(parents=True)
    for link, program in ETCD_PROGRAMS.items():
        if (programs / program).exists():
            (root / "usr/local/bin" / link).symlink_to(f"../../lib/{name}/bin/{program}")
    (root / ENTRY_POINT).symlink_to(f"../lib/{name}/bin/keyway-etcd")
    (root / DEFAULT_CONFIG_COPY).parent.mkdir(parents=True)
    shutil.copyfile(root / "etc/keyway/keyway.toml", root / DEFAULT_CONFIG_COPY)
    for folder in ETCD_DIRECTORIES:
        (root / folder).mkdir()


def listen_everywhere(text):
    """The configuration with api-etcd's ports open, since a container's loopback is unreachable from outside.

    Other plugins keep their addresses, because they may have neither TLS nor logins.
    """
    for found in reversed(list(re.finditer(r"^[ \t]*((?:probe_)?listen)[ \t]*=", text, re.MULTILINE))):
        for line in re.finditer(r"$", text[found.start() :], re.MULTILINE):  # A list may have several.
            end = found.start() + line.start()
            try:
                value = tomllib.loads(text[found.start() : end])[found[1]]
            except tomllib.TOMLDecodeError:
                continue
            if (opened := open_ports(value)) != value:
                changed = f"{text[:found.start()]}{found[1]} = {json.dumps(opened)}{text[end:]}"
                if list_etcd_apis(tomllib.loads(changed)) != list_etcd_apis(tomllib.loads(text)):
                    text = changed
            break
    return text


def list_etcd_apis(config: dict) -> list[dict]:
    return [table for table in config.get("api", []) if table.get("plugin") == "api-etcd"]


def open_ports(value):
    if isinstance(value, str):
        return LOOPBACK.sub(r"\g<1>0.0.0.0", value)

    def port(address):
        return address.rstrip("/").rpartition(":")[2]

    everywhere = {port(one) for one in value if LOOPBACK.match(one)}
    # That takes in the other addresses with the same port.
    opened = [one for one in value if LOOPBACK.match(one) or port(one) not in everywhere]
    return list(dict.fromkeys(LOOPBACK.sub(r"\g<1>0.0.0.0", one) for one in opened))


def refuse_loopback(config):
    """`config`: with all defaults."""
    for table, key in itertools.product(list_etcd_apis(config), ("listen", "probe_listen")):
        value = table.get(key, [])
        if open_ports(value) != value:
            raise Refused(
                f"{table['plugin']} would listen on {json.dumps(value)}, which is unreachable from outside "
                f"a container: write {key} = {json.dumps(open_ports(value))} into the configuration, "
                "on a line of its own"
            )


def add_packages(root, packages):
    """What is installed, where scanners look for it."""
    for package in packages:
        status = root / "var/lib/dpkg/status.d" / package
        status.parent.mkdir(parents=True, exist_ok=True)
        status.write_text(subprocess.run(["dpkg-query", "--status", package],
                                         capture_output=True, text=True, check=True).stdout)  # fmt: skip


def pack(root, time):
    """The files as a layer: the same bytes for the same files."""

    def owned(entry):
        entry.mtime, entry.uname, entry.gname = time, "", ""
        entry.uid, entry.gid = USER if entry.name == DATA else 0, 0
        entry.mode = 0o755 if entry.isdir() or entry.mode & 0o100 else 0o644
        # A new volume gets the mode of its mount point, and the container may run as any user and group.
        if entry.name in (DATA, *SCRATCH, *ETCD_DIRECTORIES):
            entry.mode = 0o1777
        return entry

    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as layer:
        for path in sorted(root.rglob("*")):
            layer.add(path, str(path.relative_to(root)), recursive=False, filter=owned)
    return out.getvalue()


@dataclasses.dataclass
class Name:
    repository: str
    version: str
    is_also_latest: bool = False

    def list_tags(self) -> list[str]:
        """A tag cannot contain ~ or +. Helm also writes _ for the latter."""
        return [self.version.replace("~", "-").replace("+", "_"), *(["latest"] if self.is_also_latest else [])]


def find_architecture() -> str:
    return {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]


def describe_server(root, name):
    """Returns the settings with which a container of a distribution starts."""
    start = {"Entrypoint": ["/usr/bin/keywayd"], "Cmd": ["--config", "/etc/keyway/keyway.toml"]}
    if (root / ENTRY_POINT).exists():
        start = {"Entrypoint": ["/" + ENTRY_POINT], "Cmd": []}
    return {
        "WorkingDir": "/" + DATA, "Volumes": {"/" + DATA: {}},
        "Env": [f"PATH=/usr/lib/{name}/bin:/usr/local/bin:/usr/bin"],
        "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}}, **start,
    }  # fmt: skip


def config_of(layer, name, settings, created):
    label = "org.opencontainers.image"
    labels = {f"{label}.title": name.repository, f"{label}.version": name.version} | settings.get("Labels", {})
    return {
        "architecture": find_architecture(), "os": "linux",
        "created": created,
        "config": settings | {"Labels": labels},
        "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]},
    }  # fmt: skip


def write(path, root, name, settings, time):
    layer = pack(root, time)
    files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}

    def blob(data, kind):
        digest = hashlib.sha256(data).hexdigest()
        files["blobs/sha256/" + digest] = data
        return {"mediaType": f"{OCI}.{kind}", "digest": "sha256:" + digest, "size": len(data)}

    created = datetime.datetime.fromtimestamp(time, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    config = blob(json.dumps(config_of(layer, name, settings, created)).encode(), "config.v1+json")
    packed = blob(gzip.compress(layer, 6, mtime=0), "layer.v1.tar+gzip")
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{OCI}.manifest.v1+json",
        "config": config,
        "layers": [packed],
    }
    named = blob(json.dumps(manifest).encode(), "manifest.v1+json")
    references = {tag: f"{name.repository}:{tag}" for tag in name.list_tags()}
    entries = [named | {"annotations": {"org.opencontainers.image.ref.name": tag,
                                        "io.containerd.image.name": f"docker.io/library/{reference}"}}
               for tag, reference in references.items()]  # fmt: skip
    files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": entries}).encode()
    # For Docker before version 25, which knows no OCI layout.
    places = ["blobs/sha256/" + one["digest"].removeprefix("sha256:") for one in (config, packed)]
    files["manifest.json"] = json.dumps(
        [{"Config": places[0], "RepoTags": [*references.values()], "Layers": places[1:]}]).encode()  # fmt: skip
    with tarfile.open(path, "w") as image:
        for place, data in files.items():
            entry = tarfile.TarInfo(place)
            entry.size, entry.mtime = len(data), time
            image.addfile(entry, io.BytesIO(data))
