# SPDX-License-Identifier: Apache-2.0
"""A rule of doctor never fires if the members' reports omit its metric."""

import re

from harness import paths


def test_the_reports_have_every_metric_that_a_rule_reads() -> None:
    source = (paths.ROOT / "plugins/api-etcd/rpcs/rpc_inspect.cc").read_text()
    literals = source.partition("kReportedMetrics =")[2].partition(";")[0]
    prefixes = tuple(re.findall(r"\w+", literals))
    names = {
        name
        for path in (paths.ROOT / "lib/doctor").glob("*.cc")
        if not path.name.endswith("_test.cc")
        for name in re.findall(r'"((?:keyway|etcd_[a-z]+|grpc_server)_\w+)', path.read_text())
    }

    assert "keyway_scrub_stalled" in names
    assert [name for name in sorted(names) if not name.startswith(prefixes)] == []
