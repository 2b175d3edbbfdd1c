# SPDX-License-Identifier: Apache-2.0
"""The files of a distribution: chosen without running any code of theirs, checked, and laid out so that the
folder runs wherever it is copied to, on any system with a glibc that is new enough.

    bin/                    the programs; they look for libraries in ../lib first
    lib/                    every library that they and the plugins need, but glibc's own
    lib/keyway/plugins/
    etc/keyway/keyway.toml
    share/keyway/           dist.toml, dist.lock, sbom.spdx.json, licenses/
"""

import json
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib

import complete
import crates
import lock
import portable
import projects
import static
import symbols
from elf import (
    COMPILER_RUNTIME,
    drop_run_path,
    find_loaded,
    glibc_of,
    isolate_environment,
    list_search_path,
    needed_libraries,
    run,
)
from spec import Refused

# Where keywayctl is, which runs PREFIX/share/keyway/dist/cli.py; in a build that is a link to the sources.
PREFIX = pathlib.Path(sys.argv[0]).absolute().parents[3]
MANIFEST_KEYS = ("id", "version", "abi", "license", "stability", "provides", "needs")  # The lock records these.
# What `conformance = "quick"` tries: the tests that find most in a few seconds.
QUICK = ["Plugin.*", "*.KeepsTheContract", "*.BehavesLike*", "Authenticator.*", "Node.*"]
# Plugins that cannot start without a library that they load with dlopen(), so that ldd does not list it.
LOADED_AT_RUN_TIME = {"auth-oidc": "libcurl.so.4", "traces-otlp": "libcurl.so.4", "webhook": "libcurl.so.4"}
# Bundled plugins that cannot start without files of the members. `plugin check` opens none, so placeholders do.
PLACEHOLDERS = {
    "auth-mtls": ["cert_file=absent", "key_file=absent", "ca_file=absent"],
    "auth-oidc": ["issuer=x", "audiences=x", "jwks_file=absent", "group_roles=x=x"],
    "webhook": ["socket=/nonexistent/webhook.sock"],
}
# The defaults of these options are ports that a real service of the build machine may use.
TEST_OPTIONS = {"api-etcd": "listen=http://127.0.0.1:0", "traces-otlp": "collector=http://127.0.0.1:0"}


def is_complete_archive(home):
    """Whether the programs in `home` are portable, and contain the code of the bundled plugins."""
    file = home / "share/keyway/dist.toml"
    return file.exists() and tomllib.loads(file.read_text())["dist"].get("link") == "portable"


def keywayctl(*words, cwd=None, search_path=None):
    """Runs a command that may load a plugin, away from the builder's variables and working directory.

    `search_path` lists the directories that replace those of the builder's LD_LIBRARY_PATH.
    """
    with tempfile.TemporaryDirectory() as folder:
        command = [str(word) for word in (PREFIX / "bin/keywayctl", *words)]
        environment = isolate_environment(folder)
        if directories := list_search_path() if search_path is None else search_path:
            environment["LD_LIBRARY_PATH"] = ":".join(directories)
        return subprocess.run(command, capture_output=True, text=True, cwd=cwd or folder, env=environment)


def inspect_plugin(file, *flags):
    done = keywayctl("plugin", "inspect", file.absolute(), *flags, "-w", "json")
    if done.returncode != 0:
        raise Refused(f"cannot inspect {file}: {done.stderr}".rstrip())
    return json.loads(done.stdout)


def advise_for_dist_toml(text):
    """Replaces the flags that `plugin check` and `plugin test` advise by the keys of dist.toml."""
    text = re.sub(r"--option (\S+=[\w/]+)", r'options = ["\1"] in its [[plugin]]', text)
    return text.replace("--time-limit", "[checks] time_limit")


def find_plugin(spec, plugin, home):
    """The file of a plugin. Nothing of it is run before its hash is known to be right."""
    shipped = home / f"lib/keyway/plugins/{plugin.id}.so"
    if plugin.is_of_base and not shipped.exists():
        package = f"keyway-{plugin.id}" if plugin.id == "storage-rocksdb" else "keyway"
        raise Refused(
            f'base = "{spec.dist.base}" has the plugin {plugin.id}, which is not installed: install the '
            f'Debian package {package}, or write remove = ["{plugin.id}"] in [dist]'
        )
    if not plugin.file and not shipped.exists():
        there = ", ".join(sorted(path.stem for path in shipped.parent.glob("*.so")))
        raise Refused(
            f"plugin {plugin.id} is not bundled with this keywayctl. The bundled plugins are {there}. "
            'For any other plugin, set file = "PATH", or name its sources with path, git or url'
        )
    file = spec.path(plugin.file) if plugin.file else shipped
    if plugin.sha256 not in ("", found := lock.digest(file)):
        raise Refused(f"plugin {plugin.id}: {file} has the sha256 {found}, but {spec.file} says {plugin.sha256}")
    manifest = inspect_plugin(file)
    if manifest["id"] != plugin.id:
        raise Refused(f'plugin {plugin.id}: {file} contains the plugin {manifest["id"]}: write id = "{manifest["id"]}"')
    return file, manifest


def check_plugin(plugin, file, manifest, checks, engines=(), project=None):
    """Returns the verdict for the lock, and a reason for each part of the plugin that was not checked.

    `project` is the directory from which the plugin was built, if it was given as sources.
    """
    if plugin.is_of_base:
        return "part of the base", {"the base's plugins": "they were tested with the release"}
    conformance = plugin.choose_conformance(checks)
    has_placeholders = not plugin.file and not plugin.options and plugin.id in PLACEHOLDERS
    given = PLACEHOLDERS[plugin.id] if has_placeholders else list(plugin.options)
    if not plugin.file and (default := TEST_OPTIONS.get(plugin.id)):
        if not any(option.partition("=")[0] == default.partition("=")[0] for option in given):
            given.append(default)
    defaults = projects.read_options(project, given) if project and conformance != "off" else []
    cwd = project if defaults else None  # The paths in options.toml are relative to the project.
    options = [word for option in [*given, *defaults] for word in ("--option", option)]
    done = keywayctl("plugin", "check", file.absolute(), *options, cwd=cwd)
    if done.returncode != 0:
        wrong = re.findall("^wrong *(.*)", done.stdout, re.MULTILINE)
        lines = [f"plugin {plugin.id}: {file}", *wrong, done.stderr.strip()]
        raise Refused(advise_for_dist_toml("\n  ".join(lines).rstrip()))
    if conformance == "off":
        return "checked", {plugin.id: 'conformance is "off"'}
    if has_placeholders:
        return "checked", {plugin.id: "the tests need options in [[plugin]]"}
    if "keyway.checker/1" in manifest["provides"]:
        return "checked", {plugin.id: "it is the checker that the tests use"}
    # What is random is the same each time, so that a build can be repeated.
    command = ["plugin", "test", file.absolute(), "--json", "--seed=1",
               f"--time-limit={checks.time_limit}", *options]  # fmt: skip
    if engines and "keyway.inner/1" in manifest["needs"]:  # A wrapper is tested around an engine of this distribution.
        for inner, inner_file, inner_manifest in engines:
            if set(inner_manifest["provides"]) & set(manifest["provides"]):
                command += [f"--inner={pathlib.Path(inner_file).absolute()}"]
                command += [f"--inner-option={option}" for option in inner.options]
                break
    if conformance == "quick":
        command += [f"--only={pattern}" for pattern in QUICK]
    done = keywayctl(*command, cwd=cwd)
    try:
        tests = json.loads(done.stdout)["tests"]
    except ValueError:
        raise Refused(f"plugin {plugin.id}: `keywayctl plugin test` printed no results: {done.stderr}") from None
    wrong = [f"{test['name']}: {test['verdict']}: {test['reason']}" for test in tests
             if test["verdict"] not in ("passed", "skipped")]  # fmt: skip
    if done.returncode != 0:
        raise Refused(
            f"plugin {plugin.id} fails {len(wrong)} of {len(tests)} tests; `keywayctl plugin test` on its "
            "library shows the details:\n  " + advise_for_dist_toml("\n  ".join(wrong)) + "\n"
            'To ship it untested, set conformance = "off" in its [[plugin]]'
        )
    unchecked = {f"{plugin.id} in {test['name']}": test["reason"] for test in tests
                 if test["verdict"] == "not checked"}  # fmt: skip
    if plugin.file and "keyway.authenticator/1" in manifest["provides"]:
        unchecked[f"{plugin.id} with valid credentials"] = (
            "the build has none. Run `keywayctl plugin test` with --token or --login"
        )
    if plugin.file and conformance == "quick" and {"keyway.kv-store/1", "keyway.log-store/1"} & set(manifest["provides"]):
        unchecked[plugin.id] = 'crashes, power cuts and damage need conformance = "full"'
    return f"{conformance}: {sum(test['verdict'] == 'passed' for test in tests)} tests passed", unchecked


def check_glibc(root, wanted):
    """The oldest glibc that it runs on."""
    needs = {path: glibc_of(path) for folder in ("bin", "lib") for path in sorted((root / folder).rglob("*"))
             if path.is_file()}  # fmt: skip
    newest = max(needs, key=needs.get)
    version = ".".join(map(str, needs[newest]))
    if wanted and needs[newest] > tuple(map(int, wanted.split("."))):
        raise Refused(
            f"{newest.relative_to(root)} needs glibc {version}, but [dist] glibc is {wanted}: build on a "
            f"system with glibc {wanted}, or raise [dist] glibc to {version}"
        )
    return version


def find_plugin_glibc(plugin, file, home):
    """The oldest glibc for a plugin and the libraries that come with it."""
    if not plugin.file and is_complete_archive(home):
        file = home / "bin/keywayd"
    libraries, _ = needed_libraries([file])
    return ".".join(map(str, max(glibc_of(path) for path in [file, *libraries.values()])))


def copy(source, target, executable=False):
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)  # Also of a link.
    target.chmod(0o755 if executable else 0o644)


def add_programs(spec, root, home, source, inner):
    """Fills bin/. `inner` are the plugins to link in. Returns the static libraries in the programs, by name."""
    archives, copies = {}, {}
    if spec.dist.link == "portable":
        sysroot = (spec.file.parent / spec.dist.sysroot).resolve()
        if spec.is_complete:
            archives = complete.link(source, home, inner, sysroot, root.parent)
            for name in inner:
                copy(root.parent / f"{name}.so", root / f"lib/keyway/plugins/{name}.so", executable=True)
        else:
            archives = portable.link(source, home, inner, sysroot, root.parent / "portable")
    for program in spec.dist.programs:
        original, target = home / "bin" / static.PROGRAMS.get(program, program), root / "bin" / program
        if spec.dist.link == "portable":
            original = root.parent / (program if program == complete.VALIDATOR else "portable")
        elif source:
            original = root.parent / program
            archives |= static.link(source, home, program, inner if program == "keywayd" else [], original)
        elif not original.exists():
            raise Refused(f"[dist] programs: {original} does not exist")
        if is_complete_archive(home) and original.resolve() in copies:  # One large file has all these names.
            target.hardlink_to(copies[original.resolve()])
        else:
            copy(original, target, executable=True)
            if spec.dist.strip:
                symbols.strip(target, root)
            copies[original.resolve()] = target
    return archives


def compose(spec, root):
    """Lays it all out in the folder `root`; returns what the lock says of the plugins, and the libraries,
    also those within programs: name -> file of this machine."""
    home, source, inner = PREFIX, None, []
    is_portable = spec.dist.link == "portable"
    if spec.dist.link != "dynamic":
        if not spec.dist.source:
            raise Refused(f'[dist] link = "{spec.dist.link}" needs source = "PATH", the path of Keyway\'s source tree')
        source = (spec.file.parent / spec.dist.source).resolve()
        inner = [plugin.id for plugin in spec.plugins if not plugin.file]
        home = static.compile_parts(source, portable.PROGRAMS if is_portable else spec.dist.programs, inner)
    plugins, originals = [], []
    found = [(plugin, *find_plugin(spec, plugin, home)) for plugin in spec.plugins]
    engines = [one for one in found if "keyway.inner/1" not in one[2]["needs"]]
    for plugin, file, manifest in found:
        verdict, unchecked = check_plugin(plugin, file, manifest, spec.checks, engines, spec.projects.get(plugin.id))
        for name, reason in unchecked.items():
            if name not in spec.unchecked.setdefault(reason, []):
                spec.unchecked[reason].append(name)
        described = inspect_plugin(file, "--load")["plugins"]
        spec.schemas[plugin.id] = next(one["options"] for one in described if one["id"] == plugin.id)
        plugins.append({key: manifest[key] for key in MANIFEST_KEYS} | {"verdict": verdict} | spec.origins.get(plugin.id, {}))
        if plugin.id not in inner:
            copied = root / f"lib/keyway/plugins/{plugin.id}.so"
            copy(file, copied, executable=True)
            if spec.dist.strip:
                symbols.strip(copied, root)
            drop_run_path(copied)
            originals.append(file)
            plugins[-1]["glibc"] = find_plugin_glibc(plugin, file, home)
        if plugin.file and plugin.id not in spec.crates:
            spec.crates[plugin.id] = crates.list_crates(file, None)
    archives = add_programs(spec, root, home, source, inner)
    # As the plugins were built: what they name beyond the system is found there, and not by the copies.
    implied = [LOADED_AT_RUN_TIME[plugin.id] for plugin in spec.plugins if plugin.id in LOADED_AT_RUN_TIME]
    # A portable program loads the system's libcurl, which an image does not have.
    if is_portable or (is_complete_archive(home) and "oci" not in spec.dist.formats):
        implied = []
    loaded = {name: find_loaded(name) for name in [*spec.dist.libraries, *implied]}
    libraries, _ = needed_libraries([*root.glob("bin/*"), *originals, *loaded.values()])
    libraries |= loaded
    for name, path in libraries.items():
        copy(path, root / "lib" / name)
        if name.startswith(COMPILER_RUNTIME):
            symbols.strip(root / "lib" / name, root)
        drop_run_path(root / "lib" / name)
    copy(spec.path(spec.dist.config), root / "etc/keyway/keyway.toml")
    copy(spec.file, root / "share/keyway/dist.toml")
    return plugins, libraries | archives


def read_release() -> str:
    """Returns the version of keywayctl, because a plugin's author need not have keywayd."""
    return run(PREFIX / "bin/keywayctl", "--version").splitlines()[0].split()[-1]


def keywayd_version():
    """Its own, and that of the ABI that it offers."""
    product, abi = run(PREFIX / "bin/keywayd", "--version").splitlines()[:2]
    return product.split()[-1], abi.split()[-1]
