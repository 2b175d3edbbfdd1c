# SPDX-License-Identifier: Apache-2.0
"""The script of docs/operate/automation.md installs a cluster, can be repeated, and restarts one member at a time."""

import concurrent.futures
import pathlib
import re
from typing import Any

import pytest

from harness import manual
from harness.admin_machine import AdminMachine

PAGE = "docs/operate/automation.md"
# Like systemd, the stand-in returns from a restart only after the old process has ended.
WAIT_FOR_RESTART = """
if [ "$1" = restart ]; then
  touch "$HOST_ROOT/restarting"
  while [ -e "$HOST_ROOT/restarting" ]; do sleep 0.05; done
fi
"""


def run_script(admin: AdminMachine) -> tuple[list[str], list[str]]:
    """Acts as the hosts' service manager while the script runs. Returns the results, and the restarted members."""
    (script,) = manual.read_blocks(PAGE, "sh")
    restarted: list[Any] = []

    def serve_requests() -> None:
        admin.start_services()
        for node in admin.cluster:
            request = admin.host(node.number) / "restarting"
            if not request.exists():
                continue
            for earlier in restarted:
                assert "ready to serve client requests" in earlier.log().rpartition("\n--- ")[2]
            assert node.stop() == 0
            restarted.append(node.launch())
            request.unlink()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(admin.check, script)
        try:
            while concurrent.futures.wait([running], timeout=0.05).not_done:
                serve_requests()
        finally:
            (admin.folder / "bin/systemctl").chmod(0o755 if running.done() else 0)
            for node in admin.cluster:
                (admin.host(node.number) / "restarting").unlink(missing_ok=True)
    return re.findall(r"(?m)^Result: (.*)$", running.result()), [node.name for node in restarted]


@pytest.mark.slow
def test_the_script_can_be_repeated(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    admin = AdminMachine(tmp_path, make_cluster(3, start=False, tls="0"))
    systemctl = tmp_path / "bin/systemctl"
    systemctl.write_text(systemctl.read_text() + WAIT_FOR_RESTART)

    # The results are those of `cluster init`, `cluster update`, the three install scripts and `cluster add-client`.
    assert run_script(admin) == (["changed", "unchanged", *["changed"] * 4], [])
    assert run_script(admin) == (["unchanged"] * 6, [])

    with (tmp_path / "keyway-cluster/shared.toml").open("a") as shared:
        shared.write('[cache]\nbytes = "96MiB"\n')
    results, restarted = run_script(admin)
    assert (results[2:], restarted) == (["changed"] * 3 + ["unchanged"], ["a", "b", "c"])
    assert run_script(admin) == (["unchanged"] * 6, [])

    admin.check("(. keyway-cluster/clients/app/env; keywayctl put /app/key value)")
    admin.check(". keyway-cluster/clients/root/env")
    for step in manual.read_steps(PAGE):
        if step.output is not None:
            assert admin.check(step.command).splitlines() == step.output
