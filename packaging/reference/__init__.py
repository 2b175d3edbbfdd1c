# SPDX-License-Identifier: Apache-2.0
"""Extracts Keyway's public interface, for the reference pages and for the list that guards it."""
