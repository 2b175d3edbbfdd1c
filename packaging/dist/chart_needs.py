# SPDX-License-Identifier: Apache-2.0
"""The parts of an image that the Helm chart relies on. tests/deploy/test_chart_plugins.py compares them with the chart."""

from spec import Spec

PROGRAMS = ["keywayd", "keywayctl"]
# The chart's default values use these plugins.
PLUGINS = [
    "storage-lmdb",
    "log-segmented",
    "transport-tcp",
    "auth-password",
    "auth-mtls",
    "api-etcd",
    "metrics-prometheus",
    "check-host",
]
# Each of these plugins is used if the named value is set.
OPTIONAL_PLUGINS = {"backup": "backup", "storage-rocksdb": "persistence.engine"}


def list_warnings(spec: Spec) -> list[str]:
    ids = {plugin.id for plugin in spec.plugins}
    missing = [name for name in PROGRAMS if name not in spec.dist.programs]
    missing += [name for name in PLUGINS if name not in ids]
    warnings = []
    if missing:
        warnings.append(
            f"the Helm chart needs {', '.join(missing)} with its default values. To run this distribution "
            'under the chart, add what is missing, or start from base = "image"'
        )
    if "oci" in spec.dist.formats:
        warnings += [
            f"the image lacks {name}, so the Helm chart cannot use it for the value {value}"
            for name, value in OPTIONAL_PLUGINS.items()
            if name not in ids
        ]
    return warnings
