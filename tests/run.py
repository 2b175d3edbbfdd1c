# SPDX-License-Identifier: Apache-2.0
"""Runs ctest and pytest, and ends with the costliest tests, the skipped tests and one line of totals.

    tests/run.py [--tier quick|slow|ci|all] [--no-unit] [suites or options of pytest] [--also VARIANT]
    tests/run.py --variants [NAME ...]     the kill, lifecycle, durability, digest and client suites on every
                                           other combination of engine, transport and TLS
    tests/run.py --list [--no-unit] [suites or options of pytest]     prints each test's tier and the reason
    tests/run.py --stress ROUNDS ...       repeats the run beside CPU and disk load, and prints the failure rates
    tests/run.py --save-costs ...          also updates runner/costs.txt, by which the tests are scheduled

If the environment variable CI is set, a skip that runner/report.py does not expect is a failure.
"""

import argparse
import concurrent.futures
import contextlib
import os
import random
import shutil
import subprocess
import sys
import threading
import time

from harness import memory_files, paths
from runner import schedule, stress, tiers
from runner.report import Report, describe_idle_share, list_failure_rates, read_core_ticks

# Every combination of engine, transport and TLS, and a cluster of both engines. The first one is the
# default: all suites run on it.
VARIANTS = [
    {"KEYWAY_STORAGE": storage, "KEYWAY_TRANSPORT": transport, "KEYWAY_TLS": tls}
    for tls in ("", "1")
    for transport in ("tcp", "grpc")
    for storage in ("lmdb", "rocksdb")
] + [{"KEYWAY_STORAGE": "mixed", "KEYWAY_TRANSPORT": "tcp", "KEYWAY_TLS": "1"}]
# What the variants beyond the first run, with fewer rounds of kill -9. The other suites are about the
# configuration, the tool and the host, or choose their variants themselves.
VARIANT_SUITES = ["compat/test_tour.py::test_tour_is_the_same_as_on_etcd", "compat/test_three_nodes.py"]
VARIANT_SUITES += [
    str(file)
    for name in ("kill", "lifecycle", "durability", "digest")
    for file in tiers.find_files(f"integration/test_{name}.py")
]
VARIANT_ENVIRONMENT = {"KEYWAY_KILL_ROUNDS": "6"}
MARKERS = {"quick": "not slow and not timed", "slow": "slow and not timed", "all": "not timed"}
MARKERS["ci"] = "slow and not release and not timed"
WITHOUT_RELEASE = ["-m", "not release and not timed"]  # The last -m counts.
COSTLIEST_COUNT = 15
REPORT_LOCK = threading.Lock()
# The tests often wait for timers, so more of them run at once than there are cores.
CORES = len(os.sched_getaffinity(0))
JOBS_PER_CORE = 3
SLOW_SUITES_JOBS_PER_CORE = 5
QUICK_SUITES_JOBS_PER_CORE = 4  # A quick Python test uses a core for about a fifth of its time.


def count_jobs(per_core):
    return os.environ.get("KEYWAY_TEST_JOBS") or str(CORES if paths.SANITIZED else min(per_core * CORES, 16))


def name_of(variant):
    tls = "mtls" if variant["KEYWAY_TLS"] else "plain"
    return f"{variant['KEYWAY_STORAGE']}-{variant['KEYWAY_TRANSPORT']}-{tls}"


def run_step(name, command, junit, report, cwd=None, environment=None, is_beside=False):
    """Runs one runner; a runner that fails without a failed test in its report counts as one.

    A step beside another one prints its output when it has ended.
    """
    if not is_beside:
        print(f"== {name}", flush=True)
    junit.unlink(missing_ok=True)
    start, ticks = time.monotonic(), read_core_ticks()
    capture = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "errors": "replace"} if is_beside else {}
    done = subprocess.run(
        command, cwd=cwd, stdin=subprocess.DEVNULL, env={**os.environ, **(environment or {})}, **capture,
    )
    with REPORT_LOCK:
        failed_before = len(report.failed)
        if junit.exists():
            report.add(junit)
        if done.returncode != 0 and len(report.failed) == failed_before:
            report.failed.append(f"{name}, which exited with status {done.returncode} and reported no failed test")
    output = f"\n== {name}\n{done.stdout}" if is_beside else ""
    idle = describe_idle_share(ticks, read_core_ticks())
    print(f"{output}== {name}: {time.monotonic() - start:.0f} s; {idle}", flush=True)


def run_ctest(tier, report, is_beside=False):
    junit, details = paths.BUILD / "junit-unit.xml", paths.BUILD / "test-reports"
    shutil.rmtree(details, ignore_errors=True)
    command = ["ctest", "--test-dir", str(paths.BUILD), "--output-on-failure"]
    command += ["--parallel", count_jobs(1 if is_beside else JOBS_PER_CORE), "--output-junit", str(junit)]
    if os.environ.get("KEYWAY_REORDER"):
        command += ["--schedule-random"]
    if tier != "quick":
        command += ["--build-config", "Slow"]
    if tier == "ci":
        command += ["--label-exclude", "release"]
    if tier in ("slow", "ci"):
        quick = [name for name, (its_tier, _) in tiers.list_ctest_tiers().items() if its_tier == "quick"]
        command += ["--exclude-regex", f"^({'|'.join(quick)})$"]
    if paths.SANITIZED == "tsan":
        command += ["--label-exclude", "sim"]  # One thread.
    with contextlib.ExitStack() as stack:
        memory = memory_files.claim_directory(stack)
        environment = {"TMPDIR": str(memory / "tmp")} if memory else {}
        run_step("unit tests (ctest)", command, junit, report, environment=environment, is_beside=is_beside)
    with REPORT_LOCK:
        for file in sorted(details.glob("*.xml")):
            report.add(file, only_skips=True)


def start_compiling_suites():
    """Fills the cache of bytecode once. Otherwise each worker would compile every file. The real run reports errors."""
    command = [sys.executable, "-m", "pytest", "--collect-only"]
    silence = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    return subprocess.Popen(command, cwd=paths.ROOT / "tests", **silence)


def run_pytest(variant, tier, arguments, report):
    name = name_of(variant)
    junit = paths.BUILD / f"junit-{name}.xml"
    command = [sys.executable, "-m", "pytest", f"--junit-xml={junit}", "-rfE", "-m", MARKERS[tier]]
    jobs = count_jobs(QUICK_SUITES_JOBS_PER_CORE if tier == "quick" else SLOW_SUITES_JOBS_PER_CORE)
    command += ["--numprocesses", jobs, "--dist=loadgroup", "--no-loadscope-reorder", *arguments]
    environment = variant if variant is VARIANTS[0] else {**variant, **VARIANT_ENVIRONMENT}
    run_step(f"suites (pytest) on {name}", command, junit, report, paths.ROOT / "tests", environment)


def start_preparing(tier):
    """Builds the peers and the latest release with the CPU time that other work leaves."""
    command = ["nice", "-n", "19", sys.executable, "-m", "runner.prepare", tier]
    return subprocess.Popen(command, cwd=paths.ROOT / "tests", stdin=subprocess.DEVNULL)


def run_tier(tier, arguments, report, has_unit, has_suites):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        beside = None
        with start_compiling_suites():
            # The slow unit tests compute, and the slow suites mostly wait. With a sanitizer, both compute.
            if has_unit and has_suites and tier in ("slow", "ci") and not paths.SANITIZED:
                beside = pool.submit(run_ctest, tier, report, is_beside=True)
            elif has_unit:
                run_ctest(tier, report)
        if has_suites:
            run_pytest(VARIANTS[0], tier, arguments, report)
        if beside:
            beside.result()


def run_tiers(options, arguments, report, has_suites):
    has_unit = not options.no_unit
    if options.tier == "quick" or arguments or not has_suites:
        # A selection of tests builds only the peers that it needs. One of its tiers may be empty, so both run together.
        return run_tier(options.tier, arguments, report, has_unit, has_suites)
    with start_preparing(options.tier) as preparation:
        if options.tier == "all":
            run_tier("quick", [], report, has_unit, has_suites)
    if preparation.returncode != 0:
        report.failed.append(f"runner/prepare.py, which exited with status {preparation.returncode}")
    os.environ["KEYWAY_PEERS_ARE_PREPARED"] = "1"
    run_tier("slow" if options.tier == "all" else options.tier, [], report, has_unit, has_suites)
    del os.environ["KEYWAY_PEERS_ARE_PREPARED"]


def run_round(options, arguments, variants):
    report, start, ticks = Report(), time.monotonic(), read_core_ticks()
    left_out = paths.read_left_out()
    for component, reason in left_out.items():
        report.add_skip(reason, f"the unit tests of {component}")
    if options.variants is not None:
        for name in options.variants or variants:
            run_pytest(variants[name], "all", [*VARIANT_SUITES, *arguments], report)
    else:
        run_tiers(options, arguments, report, not any(component.endswith("test suite") for component in left_out))
        if options.also:
            run_pytest(variants[options.also], "all", VARIANT_SUITES + (WITHOUT_RELEASE if options.tier == "ci" else []), report)
    if path := os.environ.get("RELEASE_CHECK_SKIPS"):
        report.append_unexpected_skips(path)
    if os.environ.get("CI"):
        report.fail_unexpected_skips()
    report.write_costs(paths.BUILD / f"test-costs-{options.tier}.tsv")
    if options.save_costs:  # A test's first run is the one on the default variant.
        schedule.save_costs({name: cost for name, cost in reversed(report.costs) if ".test_" in name})
    print(report.list_costliest(COSTLIEST_COUNT))
    print(f"The run took {time.monotonic() - start:.0f} s; {describe_idle_share(ticks, read_core_ticks())}.")
    print(report.summarize(), flush=True)
    return report


def list_tiers(options, arguments):
    if not options.no_unit:
        for name, claim in tiers.list_ctest_tiers().items():
            print(tiers.format_tier(name, *claim), flush=True)
    return subprocess.call([sys.executable, "-m", "pytest", "-qq", "--list", *arguments], cwd=paths.ROOT / "tests")


def main():
    parser = argparse.ArgumentParser(usage=__doc__, allow_abbrev=False)
    parser.add_argument("--tier", choices=MARKERS, default="all")
    parser.add_argument("--no-unit", action="store_true")
    variants = {name_of(variant): variant for variant in VARIANTS[1:]}
    parser.add_argument("--variants", nargs="*", choices=variants)
    parser.add_argument("--also", choices=variants)
    parser.add_argument("--stress", type=int, metavar="ROUNDS")
    parser.add_argument("--save-costs", action="store_true")
    parser.add_argument("--list", action="store_true")
    options, arguments = parser.parse_known_args()
    if options.list:
        return list_tiers(options, arguments)
    if options.stress is None:
        reports = [run_round(options, arguments, variants)]
    elif options.stress < 1:
        parser.error("--stress needs at least one round")
    else:
        reports = []
        with stress.apply_load(CORES, paths.BUILD):
            for number in range(1, options.stress + 1):
                seed = os.environ["KEYWAY_REORDER"] = "" if number % 2 else str(random.randrange(1, 100_000))
                print(f"==== Round {number} of {options.stress}, with KEYWAY_REORDER={seed}", flush=True)
                reports.append(run_round(options, arguments, variants))
        print(list_failure_rates(reports), flush=True)
    return 1 if any(report.failed or not report.passed for report in reports) else 0


sys.exit(main())
