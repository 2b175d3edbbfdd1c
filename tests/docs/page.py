# SPDX-License-Identifier: Apache-2.0
"""The commands that pages show, and the list of those that no test runs."""

import re

from harness.manual import FENCE, read_commands, read_page

PROGRAM = (
    r"(?:(?:keywayctl|keywayd|etcd|etcdctl|etcdutl|apt|curl|docker|dmesg|journalctl|make|man|mkdir|mv|rm|smartctl"
    r"|systemctl)|(?:\S*/)?make-certs\.sh)"
)
ENGINE = "needs a container engine; integration/packaging/test_packages.py runs the image without one"
PLUGINS = "integration/packaging/test_packages.py runs the guides in docs/extend, which have it"
DIST = "integration/packaging/test_dist.py runs docs/extend/distribution.md, which has it"
NEW_LMDB = "needs the tools of LMDB 1.0, which Debian lacks"
# The one place for them: each as it stands in its page, and why.
NOT_RUN = {
    "docker load --input build/package/keyway-image.tar": ENGINE,
    "docker run --detach --name keyway -p 127.0.0.1:2379:2379 -v keyway:/var/lib/keyway keyway": ENGINE,
    "docker exec keyway keywayctl put greeting hello": ENGINE,
    "./etcd --config-file /etc/etcd/etcd.yaml --check-adoption": "integration/dropin/test_adoption.py runs this flag",
    "journalctl -u keyway": "needs systemd",
    "systemctl enable --now keyway-migrate": "needs systemd; test_backup_page.py runs the unit's command",
    "systemctl reload keyway": "needs systemd; integration/config/test_cluster_settings.py runs the unit's ExecReload",
    "make bench": "takes half an hour of a quiet machine; CONTRIBUTING.md says when it is run",
    "make test": "runs this",
    "mkdir -m 700 /var/lib/keyway/storage-0.9": NEW_LMDB,
    "/path/to/lmdb-1.0/mdb_dump -a /var/lib/keyway/storage | /path/to/lmdb-0.9/mdb_load /var/lib/keyway/storage-0.9": NEW_LMDB,
    "keywayctl hashkv": "needs a backup; integration/dropin/test_etcdutl.py compares it with etcdutl",
    "keywayctl member demote": "needs several members; integration/cluster/test_sites.py runs it",
    "keywayctl site catch-up": "needs a standby member with a full disk; integration/cluster/test_site_catch_up.py runs it",
    "keywayctl dist build": DIST,
    "keywayctl dist verify": DIST,
    "keywayctl plugin new": PLUGINS,
    "keywayctl plugin package": "integration/packaging/test_plugin_package.py runs it",
    "keywayctl plugin build": "integration/packaging/test_dist_sources.py runs it",
    "keywayctl test-server": "integration/tools/test_test_server.py runs it, with the examples of its page",
    "keywayctl plugin dev": PLUGINS,
    "keywayctl plugin test": PLUGINS,
    "keywayctl plugin bench": PLUGINS,
}


class Page:
    """What a test of a page has not taken yet, in the order of the page. In the end nothing may be left."""

    def __init__(self, *names, lines_only=False):
        shown = self.shown_in(*names, lines_only=lines_only)
        self.left = [command for command in shown if command not in NOT_RUN]

    @staticmethod
    def shown_in(*names, lines_only=False):
        # In code blocks, or between backquotes. A program alone is only spoken of.
        texts = [command.removeprefix("build/bin/") for name in names for command in read_commands(name)]
        if not lines_only:
            prose = FENCE.sub("", "".join(read_page(name) for name in names))
            texts += re.findall(rf"`({PROGRAM}\s[^`]+)`", prose)
        commands = (" ".join(re.sub(r"\s#.*", "", text).split()) for text in texts)
        return list(dict.fromkeys(commands))

    def take(self, start, **values):
        """The next command that begins so; `values` are put in for its placeholders."""
        command = next((command for command in self.left if command.startswith(start)), None)
        assert command is not None, f"the page has no {start!r}, only {self.left}"
        self.left.remove(command)
        for name, value in values.items():
            command, count = re.subn(rf"\b{name}\b", str(value), command)
            assert count > 0, f"{name} is not in {command!r}"
        return command

    def check_all_were_taken(self):
        assert not self.left, f"neither run by a test nor listed in tests/docs/page.py: {self.left}"
