# SPDX-License-Identifier: Apache-2.0
"""The client matrix: unmodified clients go through the same faults on Keyway and on etcd. Start with trial.py."""
