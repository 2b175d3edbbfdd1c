# SPDX-License-Identifier: Apache-2.0
"""Measures Keyway and etcd under the same loads, at their default settings. It takes about 30 minutes.

KEYWAY_BUILD names the build to measure (default: build). docs/reference/benchmarks.md describes the method.
"""

import argparse
import pathlib
import signal
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import machine
import publish
import servers
import tables
from groups import GROUPS
from kubernetes_workload import ANCHORS, OverloadError
from results import Results, Sample, Setup

from harness import paths, peers
from harness.client import grpc

NODES_MIN, NODES_MAX = 10, ANCHORS[-1][0]


def choose_servers(name: str, requested: list[str] | None) -> list[str]:
    group = GROUPS[name]
    if requested:
        return [server for server in group.servers if server in requested]
    return list(group.servers[:1] if group.keeps_all_runs else group.servers)


def parse_arguments(words: list[str]) -> argparse.Namespace:
    default_groups = [name for name, group in GROUPS.items() if group.is_default]
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument(
        "--only",
        nargs="+",
        choices=list(GROUPS),
        default=default_groups,
        metavar="GROUP",
        help=f"measure these of the groups {', '.join(GROUPS)} (default: {' '.join(default_groups)})",
    )
    selection.add_argument("--report", action="store_true", help="measure nothing, and use the saved results")
    add(
        "--servers", nargs="+", choices=list(servers.OPTIONS), help="measure only these servers of each group"
    )
    add("--nodes", type=int, metavar="N", help="run the Kubernetes workloads with this many nodes")
    add("--rounds", type=int, metavar="N", help="run each group this many times (default: 1 or 3, by group)")
    add("--quick", action="store_true", help="try the benchmark itself with tiny sizes")
    add(
        "--results",
        type=pathlib.Path,
        metavar="FILE",
        help="collect results here (default: bench.json in the build)",
    )
    add("--build-kind", metavar="TEXT", help="describe Keyway's build (default: from its compiler flags)")
    add("--publish", action="store_true", help="write all saved results into the manual and the README")
    arguments = parser.parse_args(words)
    arguments.only = list(dict.fromkeys(arguments.only))
    if arguments.quick and arguments.publish:
        parser.error("the results of --quick cannot be published")
    if arguments.rounds is not None and arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    if arguments.nodes is not None and not NODES_MIN <= arguments.nodes <= NODES_MAX:
        parser.error(f"--nodes must be between {NODES_MIN} and {NODES_MAX}")
    if arguments.nodes and not any("nodes" in GROUPS[name].parameters for name in arguments.only):
        parser.error("--nodes applies to none of the groups in --only")
    if not any(choose_servers(name, arguments.servers) for name in arguments.only):
        parser.error("none of the groups in --only runs a server in --servers")
    arguments.results = arguments.results or paths.BUILD / f"bench{'-quick' if arguments.quick else ''}.json"
    return arguments


def open_results(arguments: argparse.Namespace) -> Results:
    """Returns the saved results, or empty ones. Raises an error unless this run can add to them."""
    for program in (paths.KEYWAYD, paths.KEYWAYCTL, paths.LOADGEN, paths.KUBELOAD):
        if not program.exists():
            raise ValueError(f"{program} is missing. Run `make bench`, and check KEYWAY_BUILD.")
    paths.WORK.mkdir(parents=True, exist_ok=True)
    setup = Setup(
        keyway=machine.read_version(paths.KEYWAYD),
        build=arguments.build_kind or machine.describe_build(paths.BUILD),
        etcd=machine.read_version(peers.etcd()),
        machine=machine.describe_machine(),
        is_quick=arguments.quick,
    )
    if not arguments.results.exists():
        return Results(setup, machine.measure_fsync_us())
    results = Results.load(arguments.results)
    try:
        results.check_setup(setup)
    except ValueError as error:
        raise ValueError(f"cannot add to {arguments.results}: {error}") from error
    return results


def take_samples(name: str, server: str, parameters: dict[str, int]) -> list[Sample]:
    try:
        return [Sample(name, server, parameters, one) for one in GROUPS[name].measure(server, **parameters)]
    except OverloadError as error:
        return [Sample(name, server, parameters, error.figures, str(error) or "it did not carry the load")]


def measure_group(name: str, results: Results, arguments: argparse.Namespace) -> list[str]:
    """Saves the samples of each run at once. Returns the errors, and the failures of Keyway."""
    group, chosen = GROUPS[name], choose_servers(name, arguments.servers)
    parameters = group.choose_parameters(arguments.quick, arguments.nodes)
    rounds = arguments.rounds or (1 if arguments.quick else group.rounds)
    for server in () if group.keeps_all_runs else chosen:
        results.discard(name, server)
    results.save(arguments.results)
    problems = []
    for number in range(rounds):
        # The order alternates, so that no server always meets the fresher disk.
        for server in chosen[:: -1 if number % 2 else 1]:
            print(f"{time.strftime('%T')} {name}: {server}, round {number + 1} of {rounds}", flush=True)
            try:
                samples = take_samples(name, server, parameters)
            except (
                RuntimeError,
                OSError,
                AssertionError,
                subprocess.SubprocessError,
                grpc.RpcError,
                peers.Unavailable,
            ) as error:
                problems.append(f"{name}: {server} has no result in round {number + 1}: {error}")
                print(
                    f"  {problems[-1]}\n  The members' logs are in {paths.LOGS}/bench-{server}.", flush=True
                )
                continue
            for sample in samples:
                (results.samples.append if group.keeps_all_runs else results.add)(sample)
                if sample.failure and server != "etcd":
                    problems.append(f"{name}: {server} failed: {sample.failure}")
            results.save(arguments.results)
    return problems


def run(arguments: argparse.Namespace) -> list[str]:
    """Returns the problems of the measurements."""
    problems = []
    results = Results.load(arguments.results) if arguments.report else open_results(arguments)
    for name in () if arguments.report else arguments.only:
        problems += measure_group(name, results, arguments)
    sections = publish.BLOCKS["docs/reference/benchmarks.md"].values()
    print("", *tables.join_paragraphs(*(format_section(results) for format_section in sections)), sep="\n")
    print(f"\nThe results are in {arguments.results}.")
    if arguments.publish and problems:
        print("Nothing was published. To publish these results anyway, run again with --report --publish.")
    elif arguments.publish:
        publish.publish(results, paths.ROOT)
        print(f"Updated {', '.join(publish.BLOCKS)} and {publish.CHART}.")
        if incomplete := publish.list_incomplete_groups(results):
            print(f"These groups lack a server, and were left out: {', '.join(incomplete)}.")
    return problems


def main() -> None:
    arguments = parse_arguments(sys.argv[1:])
    servers.clear_environment()
    # The exception ends the members and unmounts their disks.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        problems = run(arguments)
    except (OSError, ValueError, peers.Unavailable) as error:
        problems = [str(error)]
    except KeyboardInterrupt:
        problems = [f"interrupted. The finished runs are in {arguments.results}."]
    sys.exit("\n".join(f"benchmark: {problem}" for problem in problems) or 0)


if __name__ == "__main__":
    main()
