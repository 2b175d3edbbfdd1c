# SPDX-License-Identifier: Apache-2.0
"""What must hold after every procedure."""

import json
import re
import subprocess
from random import Random

from harness.client import rpc
from harness.ctl import run_ctl
from operations import checks
from operations.diagnosis import check_doctor
from operations.model import CHURN_PREFIX, require
from operations.year.deployment import InstalledNode, YearDeployment

SECRET = "a-secret-of-the-past"
PAST_PREFIX = CHURN_PREFIX + b"past/"
PAST = {PAST_PREFIX + b"%03d" % number: f"{number} {SECRET} ".encode() * 100 for number in range(200)}
LEASED_KEY, LEASE_ID = CHURN_PREFIX + b"leased", 7
SETTING, SETTING_VALUE = "limits.txn_ops_max", "256"


def check_past(node: InstalledNode) -> None:
    """The keys, the lease, the role and the setting of the first day are unchanged."""
    found = {pair.key: pair.value for pair in node.client.prefix(PAST_PREFIX)}
    require(found == PAST, f"{node.name} has lost or changed keys of the past")
    lease = node.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=LEASE_ID, keys=True))
    require(lease.TTL > 0 and list(lease.keys) == [LEASED_KEY], f"{node.name} has the lease {lease}")
    roles = node.client.Auth.UserGet(rpc.AuthUserGetRequest(name="app")).roles
    require(list(roles) == ["app"], f"{node.name} gives the user app the roles {roles}")
    listed = run_ctl(node, "settings", "list").stdout
    require(re.search(rf"{SETTING}\W+{SETTING_VALUE}\b", listed), f"{node.name} has the settings {listed}")


def check_access(deployment: YearDeployment) -> None:
    """Each member refuses a write outside the application's role, and records that in its audit log."""
    key = f"forbidden/{deployment.model.acknowledged.number}"
    flags = deployment.cluster.get_client_files("app").ctl_arguments()
    for node in deployment.members:
        refusal = run_ctl(node, *flags, "put", key, "v", code=1).stderr
        require("permission denied" in refusal, f"{node.name} responds with {refusal}")

        def is_recorded(node: InstalledNode = node) -> bool:
            lines = map(json.loads, (node.audit_dir / "audit.log").read_text().splitlines())
            return any(line.get("user") == "app" and line.get("writes") == [key] for line in lines)

        if deployment.has_audit_log:
            deployment.wait(f"the audit log of {node.name} has the refusal", is_recorded)


def list_clear_text_files(deployment: YearDeployment) -> list[str]:
    """Searches all hosts, backups and exports. The members may delete files meanwhile."""
    command = ["grep", "--recursive", "--files-with-matches", "--no-messages", SECRET, deployment.directory]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()


def check_everything(deployment: YearDeployment, random: Random) -> None:
    checks.check_cluster(deployment, random)
    for node in deployment.members:
        check_past(node)
    check_access(deployment)
    files = list_clear_text_files(deployment)
    require(bool(files) != bool(deployment.keys), f"these files have a value in clear text: {files}")
    check_doctor(deployment)
