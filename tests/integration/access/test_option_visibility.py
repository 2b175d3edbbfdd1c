# SPDX-License-Identifier: Apache-2.0
"""Any option may hold a credential, so only root sees the values."""

import pytest

from harness.cluster import free_port
from harness.console_api import CONSOLE, send
from harness.ctl import run_ctl
from harness.oidc_users import enable_auth

pytestmark = pytest.mark.usefixtures("keyway_only")

SECRET = "THE-SECRET-PATH"


@pytest.fixture
def node(make_cluster):
    node = make_cluster(1, start=False, tls="0", observers=CONSOLE).one
    webhook = ["[[auth]]", 'plugin = "webhook"', f'url = "http://127.0.0.1:{free_port()}/{SECRET}"']
    sections = [*node.auth_section(), *webhook, 'group_roles = ["admins=root"]']
    node.auth_section = lambda: sections
    return node.start()


def test_the_plugin_list_has_options_only_while_authentication_is_off(node):
    assert SECRET.encode() in send(node.endpoint, "/keyway/plugins", method="GET").body

    enable_auth(node)

    plugins = send(node.endpoint, "/keyway/plugins", method="GET").json["plugins"]
    assert "webhook" in [plugin["id"] for plugin in plugins]
    assert not any(plugin["options"] for plugin in plugins)


@pytest.mark.parametrize("user", ["root", "bob"])
def test_reports_show_option_values_only_to_root(node, tmp_path, user):
    enable_auth(node)
    login = f"--user={user}:secret"
    token = send(node.endpoint, "/v3/auth/authenticate", {"name": user, "password": "secret"}).json["token"]

    report = send(node.endpoint, "/ui/api/keyway/cluster/inspect", {}, {"Authorization": token})
    shown = run_ctl([node], login, "plugin", "inspect", "--running", "webhook").stdout
    doctor = run_ctl([node], login, "doctor", "--verbose", code=None).stdout
    run_ctl([node], login, "support-bundle", tmp_path / "bundle.tar")

    is_root = user == "root"
    assert (SECRET.encode() in report.body, SECRET in shown) == (is_root, is_root)
    assert bool(report.json["members"][0].get("node_options")) == is_root
    assert ("only root may see the options" in doctor) != is_root
    assert SECRET.encode() not in (tmp_path / "bundle.tar").read_bytes()
