# SPDX-License-Identifier: Apache-2.0
"""The relay that delays and cuts the links between members."""

import concurrent.futures
import contextlib
import os
import statistics
import time

import pytest

from harness.cluster import wait_until
from harness.relay import Relay, connect_through, time_round_trips


@pytest.fixture
def relay():
    with contextlib.closing(Relay(0.003)) as made:
        yield made


def test_a_round_trip_takes_the_configured_time(relay, stopwatch):
    count = 50 if stopwatch.is_timed else 5  # A busy period of 0.1 s moves the median of five.
    with time_round_trips([relay]) as durations_s:
        wait_until(f"{count} round trips", lambda: len(durations_s) >= count)

    assert min(durations_s) >= 0.003
    stopwatch.check(statistics.median(durations_s) < 0.004, durations_s)


@pytest.mark.parametrize("bytes_per_s", [0, 50_000_000])
def test_data_larger_than_the_buffers_arrives_in_order_after_a_short_cut(relay, bytes_per_s):
    data, relay.bytes_per_s = os.urandom(2 << 20), bytes_per_s
    with connect_through(relay) as (near, far), concurrent.futures.ThreadPoolExecutor() as pool:
        relay.cut()
        sending = pool.submit(near.sendall, data)
        relay.resume()
        sending.result()
        near.close()

        with far.makefile("rb") as stream:
            assert stream.read() == data


def test_healing_drops_the_data_of_the_cut_and_accepts_new_connections(relay):
    for _ in range(3):
        with connect_through(relay) as (near, far):
            near.sendall(b"a")
            assert far.recv(1) == b"a"
            relay.cut()
            near.sendall(b"b")
            relay.heal()

            assert far.recv(1) == b""


def test_data_in_flight_arrives_although_its_sender_has_closed_and_refuses_data(relay):
    relay.round_trip_s = 0.1
    with connect_through(relay) as (near, far):
        near.sendall(b"heartbeat")
        time.sleep(0.02)  # The heartbeat reaches the closed end while the acknowledgement is on its way.
        far.sendall(b"acknowledgement")
        far.close()

        assert near.recv(100) == b"acknowledgement"
        assert near.recv(100) == b""
