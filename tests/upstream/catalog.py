# SPDX-License-Identifier: Apache-2.0
"""All upstream suites by name, in the order in which they run."""

from upstream import etcd_suites, kubernetes_suites
from upstream.suite import Suite

SUITES: dict[str, Suite] = {suite.name: suite for suite in (*etcd_suites.SUITES, *kubernetes_suites.SUITES)}
