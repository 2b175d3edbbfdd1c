# SPDX-License-Identifier: Apache-2.0
"""The randomized operator test. README.md describes it."""
