# SPDX-License-Identifier: Apache-2.0
"""Each broken plugin is failed by exactly the test that mutants.md names: run.py VALIDATOR PLUGINS MUTANTS [NAME ...]

PLUGINS: the folder of the shipped ones, which the mutants wrap. NAME: only mutants whose name has it.
"""

import concurrent.futures
import json
import pathlib
import re
import subprocess
import sys

FOLDER = pathlib.Path(__file__).parent
REAL = {"storage": "storage-lmdb", "log": "log-segmented", "transport": "transport-tcp", "api": "api-etcd"}
OPTIONS = {"log": ["segment_bytes=1MiB"], "api": ["listen=http://127.0.0.1:0"]}
TOKEN = "secret-of-somebody"  # The one that mutant-auth knows.
# It is over a deadline that they are found.
TIME_LIMITS = {"hangs-in-write": 4, "completes-never": 4, "waits-for-its-clients": 8,
               "takes-a-thousand-requests-alone": 4, "takes-no-backup": 10}  # fmt: skip
# Tests of all that an interface promises at once, and of races. They may find what another one is for, too.
GENERAL = re.compile(r"(Plugin|Node|\w+Crash|\w+FullDisk)\.|"
                     r"\w+\.(KeepsTheContract|BehavesLike|AnswersAs|PeersThatAreRemoved)")  # fmt: skip
ENGINES = ("storage", "journal", "leveldb")
PAGE = (FOLDER / "mutants.md").read_text()
ROWS = re.findall(r"^\| (\w+) \| ([\w-]+) \| .* \| ([\w.-]+) \| ([\w-]*) ?\|$", PAGE, re.M)
del ROWS[0]  # The head.
ALSO = dict(re.findall(r"^\| (\w+ [\w-]+) \| ([\w., ]+) \|$", PAGE, re.M))
EXCUSED = set(re.findall(r"^\| (\w+\.\w+) \| .+ \|$", PAGE, re.M))


class Validator:
    def __init__(self, program, plugins, mutants):
        self.program, self.plugins, self.mutants = program, plugins, mutants

    def run(self, kind, name, *words):
        options = [f"mutant={name}", *OPTIONS.get(kind, [])]
        if kind in REAL:
            options.append(f"real={self.plugins}/{REAL[kind]}.so")
        command = [self.program, f"{self.mutants}/mutant-{kind}.so", "--seed=1", f"--plugins={self.plugins}"]
        command += [*words, f"--time-limit={TIME_LIMITS.get(name, 60)}"]
        command += [f"--token={TOKEN}"] if kind == "auth" else []
        command += ["--login=carol:secret-of-carol"] if kind == "login" else []
        command += [f"--option={option}" for option in options]
        done = subprocess.run(command, capture_output=True, text=True, timeout=300)
        if not done.stdout:
            sys.exit(f"{kind} {name}: {done.stderr}")
        return done.stdout

    def tests(self, kind):
        return [line.split()[0] for line in self.run(kind, "none", "--list").splitlines()]

    def failures(self, kind, name, *words):
        tests = json.loads(self.run(kind, name, "--json", *words))["tests"]
        return [each for each in tests if each["verdict"] not in ("passed", "skipped", "not checked")]


def fault_of(validator, kind, name, test, rule):
    """What is wrong with the verdict; empty if it is as in the table."""
    all_tests = validator.tests(kind)
    wanted = [test] if kind in ENGINES and test != "-" else all_tests
    failed = validator.failures(kind, name, "--fail-fast", *(f"--only={each}" for each in wanted))
    if test == "-":
        return f"has no defect, and fails {failed}" if failed else ""
    if not failed:
        return f"passes all tests; {test} should fail it"
    words = f"{failed[0]['name']} {failed[0]['verdict']}: {failed[0]['reason']}"
    if failed[0]["name"] != test:
        return f"is failed by {words[:600]}; it should be {test}"
    if rule and f"(rule {rule}" not in words:
        return f"is failed by {words[:600]}; the rule should be {rule}"
    if GENERAL.match(test) or kind in ENGINES:
        return ""  # Whatever comes behind it stands on the same.
    behind = [each for each in all_tests[all_tests.index(test) + 1 :] if not GENERAL.match(each)]
    failed = validator.failures(kind, name, *(f"--only={each}" for each in behind)) if behind else []
    also, expected = ", ".join(each["name"] for each in failed), ALSO.get(f"{kind} {name}", "")
    if also == expected:
        return ""
    return f"is also failed by {also or 'none'}; it should be {expected or 'none'}"


def gaps(validator, kinds):
    """Tests that no mutant shows to find anything without an excuse in mutants.md, and excuses without need."""
    tests = {test for kind in kinds for test in validator.tests(kind)}
    shown = {row[2] for row in ROWS} - {"-", "test_mutants.py"}
    alone = tests - shown
    lines = [f"{test} has no mutant, and mutants.md does not say why" for test in sorted(alone - EXCUSED)]
    return lines + [f"{test} is no test, or has a mutant: mutants.md" for test in sorted(EXCUSED - alone)]


def main():
    validator, names = Validator(*sys.argv[1:4]), sys.argv[4:]
    kinds = sorted({row[0] for row in ROWS})
    if not pathlib.Path(validator.mutants, "mutant-leveldb.so").exists():
        sys.exit("mutant-leveldb.so was not built: install libleveldb-dev, and configure the build again")
    faults = gaps(validator, kinds)
    for kind in kinds:
        defects = set(re.findall(r'\bis\("([^"]+)"\)', (FOLDER / f"{kind}.cc").read_text()))
        listed = {row[1] for row in ROWS if row[0] == kind}
        faults += [f"mutants.md lacks {kind} {each}" for each in defects - listed]
    rows = [row for row in ROWS if row[2] != "test_mutants.py"]
    rows = [row for row in rows if not names or any(name in " ".join(row[:2]) for name in names)]
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for row, fault in zip(rows, pool.map(lambda row: fault_of(validator, *row), rows)):
            faults += [f"{row[0]} {row[1]} {fault}"] if fault else []
    faults.append(f"{len(rows)} mutants, {len(faults)} with another verdict than in mutants.md")
    print("\n".join(faults))
    sys.exit(len(faults) > 1)


main()
