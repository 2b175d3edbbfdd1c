# SPDX-License-Identifier: Apache-2.0
"""The mask of a transcript does not depend on the size of a random ID."""

import pytest
from tour_common import mask


@pytest.mark.parametrize("name", ["ClusterID", "MemberID"])
def test_a_decimal_id_of_any_length_gets_the_same_mask(name):
    masks = {mask(f'"{name}" : {"7" * digits}') for digits in range(1, 21)}
    assert masks == {f'"{name}" : <number>'}


def test_a_hexadecimal_id_gets_the_same_mask_without_its_leading_zeros():
    masks = {mask(f"Member {text} added") for text in ("9ddf64d5ec1f3", "0009ddf64d5ec1f3")}
    assert masks == {"Member <id> added"}
