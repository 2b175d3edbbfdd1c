# SPDX-License-Identifier: Apache-2.0
"""A machine on which operators follow a page."""

import re
import shutil
import tomllib

import pytest

from harness import paths
from page import Page

CONFIGURATION = "/etc/keyway/keyway.toml"
LIMIT_S = 180  # Of one command, on a machine that others keep busy.


class Machine:
    """With the service of the package, at 10.0.0.1, and the other members at addresses beside it."""

    def __init__(self, root):
        self.root, self.page = root, None
        self.others = []
        self.sh("for i in 1 2 3 4 9; do ip address add 10.0.0.$i dev lo; done; mkdir /mnt/other")

    def sh(self, script):
        script = f"cd /run/test; PATH=$PATH:/run/test/mtls; {script}"
        return self.root.run("sh", "-ec", script, limit_s=LIMIT_S)

    def run(self, start, more="", before="", **values):
        return self.sh(f"{before} {self.page.take(start, **values)} {more}")

    def read_configuration(self):
        return self.root.run("cat", CONFIGURATION)

    def write_configuration(self, text):
        (self.root.folder / "changed").write_text(text)
        self.sh(f"cat changed >{CONFIGURATION}")  # Its owner and mode stay.

    def configure(self, old, new):
        text = self.read_configuration()
        assert old in text
        self.write_configuration(text.replace(old, new, 1))

    def start_other(self, name, address, told):
        """A new member, with the configuration that `member add` has printed. Returns its id."""
        text = told[told.index("# keyway.toml") :]
        text = text.replace("[node]\n", f'[node]\ndata_dir = "/run/test/{name}"\n')
        if "token" not in tomllib.loads(text)["cluster"]:
            token = tomllib.loads(self.read_configuration())["cluster"]["token"]
            text = text.replace("[cluster]\n", f'[cluster]\ntoken = "{token}"\n')
        text += f'\n[[api]]\nplugin = "api-etcd"\nlisten = ["http://{address}:2379"]\n'
        (self.root.folder / f"{name}.toml").write_text(text)
        self.others.append(self.root.serve("keywayd", "--config", f"/run/test/{name}.toml"))
        return re.search(r"Member +(\w+) added", told)[1]

    def check_key(self):
        assert self.sh("keywayctl get greeting") == "greeting\nhello\n"


@pytest.fixture
def follow(packages, make_root):
    """follow(page, ...): the machine, for the commands of that page."""
    root = make_root()
    root.run_services()
    for name in ("keyway", "keyway-ctl", "keyway-storage-rocksdb"):
        shutil.copy(packages[name], root.folder)
    shutil.copytree(paths.ROOT / "packaging/examples/mtls", root.folder / "mtls")
    root.run("sh", "-c", "dpkg --no-triggers --install /run/test/*.deb")
    machine = Machine(root)

    def begin(*names, **options):
        machine.page = Page(*names, **options)
        return machine

    yield begin
    for node in machine.others:
        node.kill()
        node.wait()
