# SPDX-License-Identifier: Apache-2.0
"""The client matrix's rules for harm, and for the cells that etcd's record requires. No process is started."""

import pytest

from harness.client_matrix.events import EVENTS
from harness.client_matrix.page import compare_row
from harness.client_matrix.record import ETCD_OUTCOMES, Record
from harness.client_matrix.rows import CLIENTS
from harness.client_matrix.rules import Cell, Check, list_wrong_events, measure_silence
from harness.client_matrix.trial import Outcome, list_cells

SURVIVAL, EVENT_CHECK, SILENCE = (Cell("go-token", "one", "watch", check) for check in Check)


def make_record(*trials, event="long_cut"):
    """Each trial is a pair of the harmed cells and the cells that got `no leader`."""
    record = Record()
    for harmed, told in trials:
        record.add_trial(event, list_cells(event, CLIENTS), Outcome(dict.fromkeys(harmed, "harm"), set(told)))
    return Record(record.format())


@pytest.mark.parametrize(
    ("versions", "is_start_exact", "expected"),
    [
        ([], True, []),
        ([4, 5, 6], True, []),
        ([7, 8], False, []),
        ([3], True, ["version 3 is from before the watch"]),
        ([3, 4], True, ["version 3 is from before the watch"]),
        ([2, 7], False, ["version 2 is from before the watch"]),
        ([4, 4, 5], True, ["version 4 is repeated or late, after 4"]),
        ([7, 8, 7, 9], False, ["version 7 is repeated or late, after 8"]),
        ([5], True, ["the versions between 3 and 5 are missing"]),
        ([7, 10, 11], False, ["the versions between 7 and 10 are missing"]),
    ],
)
def test_a_watch_delivers_each_version_since_its_start_once(versions, is_start_exact, expected):
    assert list_wrong_events(versions, 3, is_start_exact) == expected


@pytest.mark.parametrize(
    ("served", "told", "expected_s"),
    [
        pytest.param([], [], 12, id="silent"),
        pytest.param([99, 113], [], 12, id="served only outside the fault"),
        pytest.param([], [99, 113], 12, id="told only outside the fault"),
        pytest.param([], [105], 5, id="told"),
        pytest.param([], [111], 11, id="told late"),
        pytest.param([110], [102, 111], 2, id="nothing counts after being told"),
        pytest.param(range(102, 113), [], 2, id="served by another member"),
        pytest.param([101, 102], [], 10, id="served and then silent"),
        pytest.param([103, 101], [107], 4, id="served and then told"),
    ],
)
def test_silence_is_the_longest_time_without_an_answer(served, told, expected_s):
    assert measure_silence(served, told, 100, 112) == expected_s


def test_a_cell_is_required_only_if_no_trial_harmed_it():
    assert make_record(([], []), ([], [])).is_required("long_cut", SURVIVAL)
    assert not make_record(([], []), ([SURVIVAL], [])).is_required("long_cut", SURVIVAL)


def test_a_watch_that_etcd_ends_must_still_have_the_right_events_and_be_told():
    record = make_record(*[([SURVIVAL], [SILENCE])] * 2)
    assert record.is_required("long_cut", EVENT_CHECK)
    assert record.is_required("long_cut", SILENCE)


def test_silence_is_harm_where_etcd_always_serves_or_tells_the_client_in_time():
    assert make_record(([], []), ([], [SILENCE])).is_required("long_cut", SILENCE)
    assert not make_record(([SILENCE], [SILENCE]), ([], [SILENCE])).is_required("long_cut", SILENCE)


def test_the_silence_of_a_quiet_watch_is_harm_only_where_etcd_always_tells_it():
    quiet = SILENCE._replace(activity="quiet")
    assert make_record(([], [quiet]), ([], [quiet])).is_required("long_cut", quiet)
    assert not make_record(([], []), ([], [quiet])).is_required("long_cut", quiet)


def test_a_race_that_can_end_a_watch_excuses_no_wrong_event():
    record = make_record(([], []), ([], []), event="rolling_restart")
    assert not record.is_required("rolling_restart", Cell("go", "all", "watch", Check.SURVIVAL))
    assert record.is_required("rolling_restart", Cell("go", "all", "watch", Check.EVENTS))


def test_one_trial_is_no_record():
    with pytest.raises(AssertionError, match="has no record"):
        make_record(([], [])).is_required("long_cut", SURVIVAL)


def test_the_table_shows_each_kind_of_harm_and_whether_every_trial_had_it():
    keyway = make_record(([EVENT_CHECK, SILENCE], []))
    etcd = make_record(([SURVIVAL], [SILENCE]), ([], [SILENCE]))
    assert compare_row(keyway, etcd, "long_cut", "go-token", "one") == "ES / w"
    assert compare_row(keyway, make_record(*[([SILENCE], [])] * 2), "long_cut", "go-token", "one") == "E / -"
    assert compare_row(keyway, etcd, "long_cut", "go-token", "all") == "ok"
    assert compare_row(keyway, etcd, "long_cut", "go-token", "leader") == ""


@pytest.mark.parametrize("event", EVENTS)
def test_the_record_of_etcd_covers_every_cell(event):
    assert Record(ETCD_OUTCOMES.read_text()).list_required(event, CLIENTS)


@pytest.mark.parametrize(
    ("event", "cell"),
    [
        ("long_cut", Cell("go-password", "one", "watch", Check.SILENCE)),
        ("long_cut", Cell("go-password", "isolated", "quiet", Check.SILENCE)),
        ("long_cut", Cell("go-password", "isolated", "lease", Check.SILENCE)),
        ("long_cut", Cell("go-password", "all", "read", Check.SILENCE)),
        ("short_cut", Cell("go", "one", "quiet", Check.EVENTS)),
        ("crash_during_catch_up", Cell("go", "leader", "lease", Check.SURVIVAL)),
        ("crash_during_catch_up", Cell("go-token", "leader", "read", Check.SURVIVAL)),
    ],
    ids=str,
)
def test_the_record_of_etcd_requires_the_cells_of_known_faults(event, cell):
    """One disturbed trial on etcd would otherwise switch such a check off unnoticed."""
    assert Record(ETCD_OUTCOMES.read_text()).is_required(event, cell)
