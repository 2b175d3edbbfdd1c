# SPDX-License-Identifier: Apache-2.0
"""An encrypted cluster refuses members that store clear text."""

import pytest

from harness.auto import lose_disk, make_auto_cluster, wait_for_log, wait_for_voters
from harness.cluster import add_member
from harness.encryption import SMALL_SEGMENTS, find_secrets, read_files, set_mode

OPTIONS = {"of": "keyway", "tls": "0", "encryption": "1", "log_options": SMALL_SEGMENTS}
REFUSAL = "all voters are encrypted"


def restart(node):
    assert node.stop() == 0
    node.close_client()
    node.start()


def test_a_replacement_joins_only_with_encryption(make_cluster):
    a, b, c = make_auto_cluster(make_cluster, 3, **OPTIONS).start()
    a.client.put(b"secret-key", b"secret-value")
    lose_disk(c)
    set_mode(c, "off")

    wait_for_log(c.launch(), REFUSAL)

    c.stop()
    assert find_secrets(read_files(c.data_dir)) == set()
    set_mode(c, "encrypt")
    c.start()
    wait_for_voters(a, b, c)


@pytest.mark.parametrize(("learner", "mode"), [(True, "off"), (False, "decrypt")])
@pytest.mark.slow
def test_an_added_member_joins_only_with_encryption(make_cluster, learner, mode):
    cluster = make_cluster(1, **OPTIONS)
    cluster.one.client.put(b"secret-key", b"secret-value")
    added = add_member(cluster, "x", learner=learner)
    set_mode(added, mode)

    assert added.launch().wait_exit() != 0

    assert REFUSAL in added.log()
    assert find_secrets(read_files(added.data_dir)) == set()
    set_mode(added, "encrypt")
    wait_for_log(added.launch(), "ready to serve")


@pytest.mark.parametrize("line", ["allow_clear_members = true", 'mode = "decrypt"'])
def test_one_voter_that_allows_or_stores_clear_text_lets_a_clear_member_join(make_cluster, line):
    cluster = make_auto_cluster(make_cluster, 3, **OPTIONS).start()
    allowing, replaced = cluster.followers()
    allowing.encryption.append(line)
    restart(allowing)
    lose_disk(replaced)
    set_mode(replaced, "off")

    replaced.launch()

    wait_for_voters(*cluster)
