# SPDX-License-Identifier: Apache-2.0
"""No name disappears by accident, every new one is recorded, and the generated reference pages are current."""

import pathlib
import re
import sys
import urllib.error
import urllib.request

import pytest

from harness import paths

sys.path.append(str(paths.ROOT / "packaging"))

from reference import cpp_source, extract, from_source, pages, record

ADVICE = "run `python3 packaging/make_reference.py`"


@pytest.fixture(scope="module")
def interface():
    if paths.SANITIZED:
        pytest.skip("a sanitized build lacks some plugins")
    return extract.extract_interface(paths.ROOT, paths.BUILD)


def test_no_released_name_is_gone(interface):
    assert sorted(record.read_entries() - record.list_entries(interface)) == [], record.REMOVAL_ADVICE


def test_every_name_is_recorded(interface):
    assert sorted(record.list_entries(interface) - record.read_entries()) == [], ADVICE


def test_every_log_event_and_exit_code_is_described(interface):
    assert pages.list_undescribed(interface) == [], f"add them to {pages.DESCRIPTIONS_PATH}"


def test_reference_pages_are_current(interface):
    for name, text in pages.render_pages(interface).items():
        assert (paths.ROOT / name).read_text(encoding="utf-8") == text, f"{name} is stale: {ADVICE}"


def test_list_matches_a_running_node(interface, make_cluster):
    """The source reader misses computed names, and cannot tell whether a route is served."""
    node = make_cluster(2, tls="0").one
    node.client.put(b"k", b"v")

    def get(path):
        try:
            with urllib.request.urlopen(node.client_url + path, timeout=90) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, ""

    metrics = dict(re.findall(r"^# TYPE (\w+) (\w+)", get("/metrics")[1], re.MULTILINE))
    assert len(metrics) > 50
    assert metrics.items() - {(name, metric.type) for name, metric in interface.metrics.items()} == set()
    assert get("/no/such/route")[0] == get("/v3/kv/no-such-route")[0] == 404
    assert [route for route in interface.routes if not route.endswith("/") and get(route)[0] == 404] == []
    logged = re.findall(r'^\S+ [A-Z]+ +"?(.*?)"? [\w-]+=', node.log(), re.MULTILINE)
    assert "node_starting" in logged
    assert set(logged) - set(interface.events) == set()


def test_source_reader_finds_names_in_conditionals_and_ignores_comments():
    text = """
        // Log(logger, KW_LOG_INFO, "commented_out");
        Log(logger, is_up ? KW_LOG_INFO : KW_LOG_WARN, is_up ? "up" : "down", {{"peer", Hex(a, ")")}});
        return Status::Error(KW_DATA_LOSS, "not an event");
        Gauge(host, "keyway_size_bytes", "Size, in " "bytes.", {{"label", 1'000}});
    """
    sources = {pathlib.Path("kernel/a.cc"): cpp_source.tokenize(text)}
    events = from_source.read_events(sources)
    assert {name: (event.levels, event.fields) for name, event in events.items()} == {
        "up": ({"info"}, ["peer"]),
        "down": ({"warn"}, ["peer"]),
    }
    assert {name: each.help for name, each in from_source.read_metrics(sources).items()} == {
        "keyway_size_bytes": "Size, in bytes."
    }
