# SPDX-License-Identifier: Apache-2.0
"""Reads the shipped alert rules and dashboard."""

import json
import re

import yaml

from harness import paths

ALERTS = paths.ROOT / "packaging/helm/keyway/monitoring/alerts.yaml"
DASHBOARD = ALERTS.with_name("dashboard.json")


def read_rules():
    return [rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]


def read_dashboard_queries():
    panels = json.loads(DASHBOARD.read_text())["panels"]
    return [target["expr"] for panel in panels for target in panel.get("targets", [])]


def find_metrics(query):
    return re.findall(r"\b(?:up|(?:etcd|keyway|grpc_server|process|os)_\w+)\b", query)
