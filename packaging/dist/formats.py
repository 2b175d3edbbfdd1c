# SPDX-License-Identifier: Apache-2.0
"""Packs the folder of a distribution: the same bytes for the same files."""

import gzip
import io
import os
import pathlib
import shutil
import subprocess
import tarfile
import tempfile

import archive_files
import complete
import configuration
import elf
import image
from spec import Refused

# The service and what is done at installation are those of Keyway's own package.
SERVICE = pathlib.Path(__file__).resolve().parents[1] / "debian"
# These take the place of #DEBHELPER# in the maintainer scripts. deb-systemd-helper remembers whether the
# administrator disabled the unit, and deb-systemd-invoke obeys policy-rc.d.
SERVICE_STEPS = {
    "postinst": """case "$1" in configure | abort-upgrade | abort-deconfigure | abort-remove)
  state=update-state
  # An upgrade from a package that kept no record leaves the unit enabled or disabled as it is.
  if [ -z "$2" ] || deb-systemd-helper debian-installed keyway.service; then
    if deb-systemd-helper --quiet was-enabled keyway.service; then state=enable; fi
  fi
  deb-systemd-helper "$state" keyway.service >/dev/null || true
  if [ -d /run/systemd/system ]; then
    action=start
    if [ -n "$2" ]; then action=restart; fi
    systemctl --system daemon-reload || true
    deb-systemd-invoke "$action" keyway.service || true
  fi
esac""",
    "prerm": """if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
  deb-systemd-invoke stop keyway.service || true
fi""",
    "postrm": """if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
  systemctl --system daemon-reload || true
fi
# Another Keyway package may have taken over the unit.
if [ "$1" = purge ] && [ ! -e /lib/systemd/system/keyway.service ]; then
  deb-systemd-helper purge keyway.service >/dev/null || true
fi""",
}
EMPTY_SCRIPT = "#!/bin/sh\nset -e\n\n#DEBHELPER#\n"


def write_tar(root, stream, time):
    def plain(entry):
        entry.mtime, entry.uid, entry.gid, entry.uname, entry.gname = time, 0, 0, "root", "root"
        entry.mode = 0o755 if entry.isdir() or entry.mode & 0o100 else 0o644
        return entry

    with tarfile.open(fileobj=stream, mode="w|") as tar:
        for path in [root, *sorted(root.rglob("*"))]:
            tar.add(path, str(path.relative_to(root.parent)), recursive=False, filter=plain)


def open_compressed(target: pathlib.Path, time: int) -> io.BufferedIOBase:
    if target.suffix == ".gz":
        return gzip.GzipFile(target, "wb", compresslevel=6, mtime=time)
    import lzma  # Some builds of Python lack this module, and no other format needs it.

    # The dictionary is larger than the portable executable, so its further copies take almost no space. gzip's has 32 KiB.
    return lzma.LZMAFile(target, "wb", filters=[{"id": lzma.FILTER_LZMA2, "preset": 3, "dict_size": 64 << 20}])


def pack_portable(spec, root, target, time):
    """Packs the complete archive, or the portable executable in the layout of etcd's releases."""
    source = spec.file.parent / spec.dist.source
    with tempfile.TemporaryDirectory() as folder:
        top = pathlib.Path(folder, target.name.rpartition(".tar.")[0])
        if spec.is_complete:
            complete.lay_out(source, root, top)
        else:
            # The programs are copies, because scripts extract single files, which fails for a link.
            shutil.copytree(root / "bin", top)
            shutil.copytree(root / "share/keyway/licenses", top / "licenses")
            shutil.copy(root / "share/keyway/sbom.spdx.json", top)
            shutil.copy(root / "etc/keyway/keyway.toml", top)
            archive_files.copy_all(source, top, archive_files.PLACES)
        with open_compressed(target, time) as out:
            write_tar(top, out, time)


def tar_zst(root, target, time):
    with open(target, "wb") as out:
        packer = subprocess.Popen(["zstd", "--quiet", "-10", "-T1"], stdin=subprocess.PIPE, stdout=out)
        write_tar(root, packer.stdin, time)
        packer.stdin.close()
        if packer.wait() != 0:
            raise Refused(f"zstd could not write {target}")


def install(root, machine, name):
    """Lays the distribution out as it is once it is installed on a machine."""
    shutil.copytree(root, machine / "usr/lib" / name)
    (machine / "usr/bin").mkdir()
    for program in (root / "bin").iterdir():
        if program.name.startswith("keyway"):
            (machine / "usr/bin" / program.name).symlink_to(f"../lib/{name}/bin/{program.name}")
    # That in the distribution stays as it is, so that the lock holds; this one is the administrator's.
    (machine / "etc/keyway").mkdir(parents=True)
    shutil.copyfile(root / "etc/keyway/keyway.toml", machine / "etc/keyway/keyway.toml")


def control(spec, glibc, machine):
    kilobytes = sum(path.stat().st_size for path in machine.rglob("*") if path.is_file()) // 1024
    architecture = subprocess.run(
        ["dpkg", "--print-architecture"], capture_output=True, text=True, check=True
    ).stdout
    return f"""Package: {spec.dist.name}
Version: {spec.dist.version}
Architecture: {architecture.strip()}
Maintainer: {spec.dist.maintainer}
Installed-Size: {kilobytes}
Depends: adduser, init-system-helpers, libc6 (>= {glibc})
Provides: keyway, keyway-ctl
Conflicts: keyway, keyway-ctl
Replaces: keyway, keyway-ctl
Section: database
Priority: optional
Description: Keyway key-value store with {len(spec.plugins)} selected plugins
 {", ".join(plugin.id for plugin in spec.plugins)}
"""


def deb(spec, root, target, glibc, time):
    with tempfile.TemporaryDirectory() as folder:
        machine = pathlib.Path(folder)
        machine.chmod(0o755)
        (machine / "usr").mkdir()
        install(root, machine, spec.dist.name)
        unit = machine / "lib/systemd/system/keyway.service"
        unit.parent.mkdir(parents=True)
        shutil.copyfile(SERVICE / "keyway.service", unit)
        text = control(spec, glibc, machine)
        (machine / "DEBIAN").mkdir()
        (machine / "DEBIAN/control").write_text(text)
        (machine / "DEBIAN/conffiles").write_text("/etc/keyway/keyway.toml\n")
        for script, words in SERVICE_STEPS.items():
            template = EMPTY_SCRIPT if script == "prerm" else (SERVICE / f"keyway.{script}").read_text()
            target_script = machine / "DEBIAN" / script
            target_script.write_text(template.replace("#DEBHELPER#", words))
            target_script.chmod(0o755)
        subprocess.run(
            ["dpkg-deb", "--root-owner-group", "-Zxz", "-z1", "--build", machine, target],
            check=True,
            stdout=subprocess.DEVNULL,
            env={**os.environ, "SOURCE_DATE_EPOCH": str(time)},
        )


def oci(spec, root, target, packages, time):
    with tempfile.TemporaryDirectory() as folder:
        machine = pathlib.Path(folder)
        (machine / "usr").mkdir()
        install(root, machine, spec.dist.name)
        programs = [*root.glob("bin/*"), *root.glob("lib/**/*.so*")]
        config = machine / "etc/keyway/keyway.toml"
        config.write_text(image.listen_everywhere(config.read_text()))
        configuration.check(spec, root, config)
        image.refuse_loopback(configuration.read_with_listen_defaults(spec, config))
        _, glibc = elf.needed_libraries(programs, LD_LIBRARY_PATH=str((root / "lib").absolute()))
        image.add_system(machine, glibc.values())
        image.add_etcd_commands(machine, spec.dist.name)
        image.add_packages(machine, packages)
        name = image.Name(spec.dist.name, spec.dist.version, is_also_latest=True)
        image.write(target, machine, name, image.describe_server(machine, spec.dist.name), time)
