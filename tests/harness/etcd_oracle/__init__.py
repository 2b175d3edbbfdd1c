# SPDX-License-Identifier: Apache-2.0
"""Gives an etcd cluster a random past, and compares its adoption with etcd's own restart. Start with trial.py."""
