# SPDX-License-Identifier: Apache-2.0
"""The configuration of the benchmark group `encryption`."""

import contextlib
import secrets
import tempfile
from collections.abc import Iterator


@contextlib.contextmanager
def prepare_section() -> Iterator[list[str]]:
    """Yields the lines of [encryption], with a master key that exists until the context ends."""
    with tempfile.NamedTemporaryFile("w", suffix=".key") as file:
        file.write(secrets.token_hex(32))
        file.flush()
        yield ["[encryption]", f'key_file = "{file.name}"']
