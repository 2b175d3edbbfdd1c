# SPDX-License-Identifier: Apache-2.0
"""Runs the formatters, linters and the type checker on every file that is not in baseline-files.txt.

lint.py [--fix] [FILE ...]     --fix formats the files instead; FILE limits the run to these files
"""

import argparse
import concurrent.futures
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests"))

from tidy_cache import TidyCache  # noqa: E402

from harness import paths, peers  # noqa: E402

WORK = ROOT / "build" / "lint"
NODE_TOOLS = WORK / "node"
CLANG_VERSION = os.environ.get("KEYWAY_CLANG_SUFFIX", "-22")
CLANG_TIDY = f"clang-tidy{CLANG_VERSION}"
# Python below tests/ counts as test code, which needs no type annotations, except for these tools.
TOOLS_IN_TESTS = ("tests/lint/", "tests/bench/", "tests/runner/", "tests/upstream/")
INCLUDE_FOLDERS = [
    ROOT / name for name in ("", "lib", "lib/etcd_file", "lib/release", "sdk/include", "sdk/cpp")
]

Word = str | Path


def run(command: Sequence[Word], cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(command, cwd=cwd, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    except FileNotFoundError:
        message = f"{command[0]} is not installed. docs/internals/testing.md lists the linters.\n"
        return subprocess.CompletedProcess(command, 127, "", message)


def collect_findings(command: Sequence[Word], cwd: Path = ROOT) -> str:
    """Returns the output of a command that fails, and an empty string otherwise."""
    done = run(command, cwd)
    if done.returncode == 0:
        return ""
    return done.stdout + done.stderr or f"{command[0]} exited with status {done.returncode}\n"


def list_new_files() -> list[Path]:
    baseline = set(Path(__file__).with_name("baseline-files.txt").read_text().splitlines())
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    new = (ROOT / name for name in names if name not in baseline)
    return sorted(file for file in new if file.is_file())


def group_by(files: Iterable[Path], key: Callable[[Path], Path]) -> dict[Path, list[Path]]:
    groups: dict[Path, list[Path]] = {}
    for file in files:
        groups.setdefault(key(file), []).append(file)
    return groups


def find_project(file: Path, manifest: str) -> Path:
    """Returns the nearest directory above the file that holds the manifest, or else the file itself."""
    return next((folder for folder in file.parents if (folder / manifest).exists()), file)


def is_c_or_cpp(file: Path) -> bool:
    return file.suffix in {".c", ".cc", ".cpp", ".cxx", ".h", ".hpp"}


def is_python(file: Path) -> bool:
    return file.suffix == ".py" or (not file.suffix and has_interpreter(file, rb"python3?"))


def is_python_source(file: Path) -> bool:
    name = os.path.relpath(file, ROOT)
    if not is_python(file) or re.fullmatch(r"test_.*|.*_test|conftest", file.stem):
        return False
    return not name.startswith("tests/") or name.startswith(TOOLS_IN_TESTS)


def is_shell(file: Path) -> bool:
    return file.suffix in {".sh", ".bash"} or has_interpreter(file, rb"(ba|da)?sh")


def is_javascript(file: Path) -> bool:
    return file.suffix in {".js", ".mjs"} and not file.is_relative_to(Path(__file__).with_name("node"))


def is_javascript_source(file: Path) -> bool:
    return is_javascript(file) and not file.is_relative_to(ROOT / "tests")


def is_web_source(file: Path) -> bool:
    return is_javascript(file) or file.suffix in {".css", ".html"}


def has_interpreter(file: Path, name: bytes) -> bool:
    with file.open("rb") as stream:
        return re.match(rb"#!.*[/ ]" + name + rb"\b", stream.readline(200)) is not None


def run_clang_format(files: list[Path], mode: Sequence[str] = ("--dry-run", "--Werror")) -> str:
    return collect_findings(
        [f"clang-format{CLANG_VERSION}", f"--style=file:{ROOT}/.clang-format", *mode, *files]
    )


def list_includes(file: Path) -> list[Path]:
    """Returns the places where the headers that `file` includes may be."""
    names = re.findall(r'^#include ["<](.+?)[">]', file.read_text(errors="replace"), re.M)
    return [folder / name for name in names for folder in (*file.parents, *INCLUDE_FOLDERS)]


def run_clang_tidy(files: list[Path]) -> str:
    # clang-tidy needs one compile command for each file, which the unity build does not have.
    # It does not follow the compiler's link, and would miss a configuration file that selects GCC's headers.
    clang = Path(shutil.which(f"clang{CLANG_VERSION}") or f"clang{CLANG_VERSION}").resolve()
    configure = ["cmake", "--preset=lint", f"-DCMAKE_CXX_COMPILER={clang.with_name('clang++')}"]
    failure = collect_findings([*configure, f"-DCMAKE_C_COMPILER={clang}"])
    failure = failure or collect_findings(["ninja", "-C", WORK, "keyway_etcd_headers"])
    if failure:
        return failure
    headers = [file for file in files if file.suffix in {".h", ".hpp"}]
    units = [file for file in files if file not in headers]
    # A header is checked through any new file that includes it, or else on its own.
    included = {header for file in files for header in list_includes(file)}
    units += [header for header in headers if header not in included]
    header_filter = "|".join(re.escape(str(file)) for file in files)
    command: list[Word] = [CLANG_TIDY, "--quiet", "-p", WORK]
    command += [f"--config-file={ROOT}/.clang-tidy", f"--header-filter={header_filter}"]
    # A header has no compile command, and may borrow one from a target with other include directories.
    command += [f"--extra-arg=-I{folder}" for folder in INCLUDE_FOLDERS]

    def check_batch(batch: list[Path], folder: Path) -> str:
        others = [f"--extra-arg=-include{file}" for file in batch[1:]]
        # A C file that is in no target would borrow a C++ command.
        own_flags = ["--", "-std=gnu11"] if batch[0].suffix == ".c" else []
        list_inputs = f"--extra-arg=-Wp,-MD,{folder}/{len(list(folder.iterdir()))}.d"
        findings = collect_findings([*command, list_inputs, *others, batch[0], *own_flags])
        if others and "[clang-diagnostic-error]" in findings:  # The files may define the same names.
            return check_batch(batch[::2], folder) + check_batch(batch[1::2], folder)
        return findings

    cache = TidyCache(ROOT, files)
    database = json.loads((WORK / "compile_commands.json").read_text())
    tool = [
        run([CLANG_TIDY, "--version"]).stdout,
        (ROOT / ".clang-tidy").read_text(),
        Path(__file__).read_text(),
    ]

    def check_unless_cached(batch: list[Path]) -> str:
        # A file without a compile command borrows any other.
        entries = [entry for entry in database if entry["file"] in map(str, batch)] or database
        settings = [*tool, *map(str, batch), *(entry["command"] for entry in entries)]
        return cache.check("\n".join(settings), lambda folder: check_batch(batch, folder))

    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        return "".join(pool.map(check_unless_cached, batch_by_target(units)))


def batch_by_target(units: list[Path]) -> list[list[Path]]:
    """Groups the C++ files of each CMake target, since most of clang-tidy's time goes into their common headers."""
    targets: dict[Path, Path] = {}
    for entry in json.loads((WORK / "compile_commands.json").read_text()):
        if target := re.search(r" -o (\S+?\.dir)/", entry["command"]):
            targets.setdefault(Path(entry["file"]), Path(target[1]))
    sources = [unit for unit in units if unit.suffix == ".cc" and unit in targets]
    batches = list(group_by(sources, targets.__getitem__).values())
    for unit in (unit for unit in units if unit not in sources):
        is_header = unit.suffix in {".h", ".hpp"}
        beside = [batch for batch in batches if batch[0] in sources and batch[0].parent == unit.parent]
        if is_header and beside:
            beside[0].append(unit)
        else:
            batches.append([unit])
    return sorted(batches, key=len, reverse=True)


def call_ruff(files: list[Path], *words: str) -> str:
    options = [f"--config={ROOT}/ruff.toml", "--no-cache", "--quiet"]
    return collect_findings([sys.executable, "-m", "ruff", *words, *options, *files])


def run_ruff(files: list[Path]) -> str:
    return call_ruff(files, "check") + call_ruff(files, "format", "--diff")


def run_mypy(files: list[Path]) -> str:
    # New code may import and call older modules, which have no annotations.
    command = [sys.executable, "-m", "mypy", "--strict", "--allow-untyped-calls", "--follow-imports=silent"]
    command += ["--ignore-missing-imports", "--scripts-are-modules", f"--cache-dir={WORK}/mypy"]
    groups = group_by(files, lambda file: file.parent)
    return "".join(collect_findings([*command, *group], folder) for folder, group in groups.items())


def run_shellcheck(files: list[Path]) -> str:
    return collect_findings(["shellcheck", "--external-sources", *files])


def run_clippy(files: list[Path]) -> str:
    """Lints each crate that has a new file, and reports the findings in the new files."""
    findings = ""
    target = WORK / "cargo"
    target.mkdir(parents=True, exist_ok=True)
    for crate, group in group_by(files, lambda file: find_project(file, "Cargo.toml")).items():
        compiled = ""
        if crate.is_dir():
            command = ["cargo", "clippy", "--all-targets", "--message-format=json", f"--target-dir={target}"]
            done = run(command, crate)
            for line in done.stdout.splitlines():
                message = json.loads(line).get("message") or {}
                if any(crate / span["file_name"] in group for span in message.get("spans", [])):
                    findings += message["rendered"]
            if done.returncode != 0:
                findings += done.stderr
            compiled = "".join(rule.read_text() for rule in target.rglob("*.d"))
        for file in group:
            if not crate.is_dir() or str(file.relative_to(crate)) not in compiled:
                alone = ["clippy-driver", "--edition=2021", "--crate-type=lib", "--crate-name=file"]
                if file.is_relative_to(ROOT / "sdk/templates"):
                    # Templates have no manifest beside them, so supply the SDK and the variables that Cargo would.
                    build = ["cargo", "build", "--lib", f"--target-dir={target}"]
                    findings += collect_findings(build, ROOT / "sdk/rust/keyway")
                    alone.append(f"--extern=keyway={target}/debug/libkeyway.rlib")
                    alone = ["env", "CARGO_PKG_VERSION=0.1.0", "CARGO_PKG_LICENSE=Apache-2.0", *alone]
                findings += collect_findings([*alone, "--emit=metadata", "-Dwarnings", file], target)
    return findings


def run_go_vet(files: list[Path]) -> str:
    """Vets each package that has a new file, and drops the findings in its older files."""
    findings = ""
    for folder, group in group_by(files, lambda file: file.parent).items():
        is_in_module = find_project(group[0], "go.mod").is_dir()
        output = collect_findings([peers.go(), "vet", *(["."] if is_in_module else group)], folder)
        older = tuple(f"{file.name}:" for file in folder.glob("*.go") if file not in group)
        for line in output.splitlines(keepends=True):
            if not line.removeprefix("./").startswith(("#", "go: downloading", *older)):
                findings += f"{folder}: {line}"
    return findings


def call_node_tool(name: str, words: Sequence[Word], cwd: Path = ROOT) -> str:
    """Runs a tool of node/package.json. The first call after a change of the lock file installs the tools."""
    source = Path(__file__).with_name("node")
    lock, installed = (source / "package-lock.json").read_text(), NODE_TOOLS / "installed-lock.json"
    with paths.lock("lint-node"):
        shutil.copytree(source, NODE_TOOLS, dirs_exist_ok=True)
        if not installed.exists() or installed.read_text() != lock:
            if failure := collect_findings(["npm", "ci", "--no-audit", "--no-fund"], NODE_TOOLS):
                return failure
            installed.write_text(lock)
        return collect_findings([NODE_TOOLS / "node_modules" / ".bin" / name, *words], cwd)


def run_prettier(files: list[Path], mode: str = "--check") -> str:
    return call_node_tool("prettier", [mode, "--no-config", "--print-width=110", *files])


def run_eslint(files: list[Path]) -> str:
    # ESLint ignores files outside its working directory.
    folder = Path(os.path.commonpath([file.parent for file in files]))
    options = [f"--config={NODE_TOOLS}/eslint.config.js", "--max-warnings=0"]
    return call_node_tool("eslint", [*options, *files], folder)


def run_tsc(files: list[Path]) -> str:
    NODE_TOOLS.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile("w", suffix=".json", dir=NODE_TOOLS) as project:
        json.dump({"extends": "./tsconfig.json", "files": [str(file) for file in files]}, project)
        project.flush()
        return call_node_tool("tsc", ["--project", project.name])


Linter = tuple[str, Callable[[Path], bool], Callable[[list[Path]], str]]
LINTERS: list[Linter] = [
    ("clang-format", is_c_or_cpp, run_clang_format),
    ("ruff", is_python, run_ruff),
    ("mypy", is_python_source, run_mypy),
    ("shellcheck", is_shell, run_shellcheck),
    ("clippy", lambda file: file.suffix == ".rs", run_clippy),
    ("go vet", lambda file: file.suffix == ".go", run_go_vet),
    ("prettier", is_web_source, run_prettier),
    ("eslint", is_javascript, run_eslint),
    ("tsc", is_javascript_source, run_tsc),
    ("clang-tidy", is_c_or_cpp, run_clang_tidy),
]


def run_linter(linter: Linter, files: list[Path]) -> bool:
    """Prints the findings and the time of one linter, and returns whether its files are clean."""
    name, applies, lint = linter
    chosen = list(filter(applies, files))
    start = time.monotonic()
    findings = lint(chosen) if chosen else ""
    result = f"{'FAILED' if findings else 'ok'} in {time.monotonic() - start:.0f} s"
    print(f"{findings}{name}: {len(chosen)} files, {result}\n", end="", flush=True)
    return not findings


def format_files(files: list[Path]) -> str:
    failures = ""
    if sources := list(filter(is_c_or_cpp, files)):
        failures += run_clang_format(sources, ["-i"])
    if scripts := list(filter(is_python, files)):
        failures += call_ruff(scripts, "check", "--select=I", "--fix") + call_ruff(scripts, "format")
    if pages := list(filter(is_web_source, files)):
        failures += run_prettier(pages, "--write")
    return failures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--fix", action="store_true")
    parser.add_argument("files", nargs="*", type=Path)
    arguments = parser.parse_args()
    files = [file.resolve() for file in arguments.files] or list_new_files()
    if arguments.fix:
        failures = format_files(files)
        print(failures, end="")
        return 1 if failures else 0
    # Most linters use one core or wait for a download, so they run side by side.
    with concurrent.futures.ThreadPoolExecutor(len(LINTERS)) as pool:
        passed = list(pool.map(lambda linter: run_linter(linter, files), LINTERS))
    failed = [name for (name, _, _), is_clean in zip(LINTERS, passed, strict=True) if not is_clean]
    if failed:
        print(f"These checks failed: {', '.join(failed)}. `make format` corrects the layout.")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
