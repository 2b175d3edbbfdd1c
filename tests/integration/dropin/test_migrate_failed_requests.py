# SPDX-License-Identifier: Apache-2.0
"""Each change of a mark in a cutover fails in turn. The output says which cluster accepts writes."""

import itertools

import pytest

from harness.client import grpc, rpc
from harness.migration import FailingProxy
from harness.migration_pair import is_writable, make_pair_fixture  # noqa: F401

pytestmark = pytest.mark.slow


class Fault:
    """Chooses one change of a mark, counted over both clusters. Other requests have no fixed order."""

    def __init__(self, takes_effect):
        self.takes_effect, self.left = takes_effect, 0

    def strikes(self, name, request):
        if not changes_a_mark(name, request):
            return False
        self.left -= 1
        return self.left == 0


class CountingProxy(FailingProxy):
    """Fails the chosen request with an error that the command does not retry."""

    def __init__(self, node, fault):
        self.fault = fault
        super().__init__(node)

    def service(self, details):
        pass_on = super().service(details).stream_stream

        def serve(requests, context):
            first = next(requests, b"")
            responses = pass_on(itertools.chain([first], requests), context)
            if self.fault.strikes(details.method.rpartition("/")[2], first):
                print("failing", details.method, first, "at", self.node.endpoint)
                if self.fault.takes_effect:
                    next(responses, None)
                context.abort(grpc.StatusCode.INTERNAL, "injected failure")
            yield from responses

        return grpc.stream_stream_rpc_method_handler(serve)


def changes_a_mark(name, request):
    if name == "Alarm":
        return rpc.AlarmRequest.FromString(request).action != rpc.AlarmRequest.GET
    return name in ("RoleAdd", "RoleDelete")


def check_cutover(pair, ends, source, target, words):
    """Runs a cutover through the proxies at `ends`, and returns whether the target serves in the end."""
    source.client.put(b"acknowledged/%d" % source.client.revision(), b"1")
    acknowledged = list(source.client.prefix(b"acknowledged/"))
    pair.ends = ends
    said = pair.run("cutover", "--yes", *words, code=None)
    pair.ends = None

    if "The cutover is done" in said or "Switched at" in said:
        assert not is_writable(source) and is_writable(target), said
    elif "The cutover is unfinished" in said:
        assert not is_writable(source), said
    else:
        assert is_writable(source) and not is_writable(target), said
        return False
    pair.run("cutover", "--yes", *words)
    assert not is_writable(source) and is_writable(target), said
    assert list(target.client.prefix(b"acknowledged/")) == acknowledged, said
    return True


@pytest.mark.parametrize("takes_effect", [True, pytest.param(False, marks=pytest.mark.release)])
def test_a_failed_request_leaves_one_writer_and_a_rerun_finishes(make_pair, request, takes_effect):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    # Without users and large values, a cutover needs no snapshot and compares little.
    for name in ("root", "alice"):
        old.client.Auth.UserDelete(rpc.AuthUserDeleteRequest(name=name))
    old.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k", range_end=b"le"))
    with pair.trial():
        pass
    fault = Fault(takes_effect)
    proxies = [CountingProxy(node, fault) for node in (old, new)]
    request.addfinalizer(lambda: [proxy.server.stop(None) for proxy in proxies])

    ends = tuple(proxy.endpoint for proxy in proxies)

    for source, target, words, opposite in ((old, new, [], ["--back"]), (new, old, ["--back"], [])):
        for number in itertools.count(1):
            fault.left = number
            has_switched = check_cutover(pair, ends, source, target, words)
            if fault.left > 0:
                assert has_switched and number > 3
                break
            if has_switched:
                pair.run("cutover", "--yes", *opposite)
