# SPDX-License-Identifier: Apache-2.0
"""The soak test: the operator test's model and faults on one cluster, for hours or weeks."""
