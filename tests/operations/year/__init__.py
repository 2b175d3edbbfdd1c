# SPDX-License-Identifier: Apache-2.0
"""One secured cluster goes through the manual's procedures in turn."""
