#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks the arrows between folders over every #include line.

  plugins -> sdk            never kernel, never another plugin
  kernel  -> sdk/include    never sdk/cpp, never a plugin's library, no files, sockets or clocks
  sdk     -> sdk
"""
import pathlib
import re
import sys

# Folder of the kernel -> folders of the kernel that it may include.
KERNEL = {
    "base": set(),
    "raft": {"base"},
    "mvcc": {"base"},
    "watch": {"base", "mvcc"},
    "lease": {"base", "mvcc"},
    "auth": {"base", "mvcc"},
    "member": {"base", "raft"},
    "config": {"base"},
    "plugin": {"base", "config"},
    "state": {"auth", "base", "mvcc", "lease", "member"},
    "engine": {"base", "mvcc", "state"},
    "replica": {"auth", "base", "raft", "mvcc", "lease", "member", "state", "engine"},
    "service": {"auth", "base", "state", "engine", "replica", "raft", "mvcc", "watch", "lease", "member"},
    "core": {"base", "state", "engine", "replica", "service", "raft", "mvcc", "watch", "lease", "member"},
    "offline": {"base", "state", "engine", "replica", "service", "raft", "mvcc", "member", "core"},
    "daemon": {"base", "config", "plugin", "core", "offline"},
}
# Third-party headers of the kernel, each in one file.
ONLY_IN = {"toml++/": "kernel/config/document.cc", "CLI/": "tools/daemon/main.cc"}
# Files, sockets, time: a plugin's business. The loader looks at libraries, the daemon is the outside.
FORBIDDEN_SYSTEM = re.compile(
    r"^(fstream|filesystem|chrono|ctime|time\.h|fcntl\.h|dlfcn\.h|poll\.h|signal\.h|netdb\.h"
    r"|netinet/.*|arpa/.*|sys/(socket|mman|stat|epoll|file|random|time|uio|un)\.h)$")
SYSTEM_ALLOWED = {
    "kernel/plugin/loader.cc": {"dlfcn.h", "fcntl.h", "sys/stat.h", "filesystem"},
    "kernel/plugin/dist_lock.cc": {"fcntl.h", "sys/stat.h", "filesystem"},
    "kernel/base/futex.h": {"linux/futex.h"},
    "tools/daemon/real_clock.cc": {"chrono", "time.h"},
    "kernel/base/log.cc": {"poll.h"},
    "tools/daemon/file_lines.cc": {"sys/stat.h"},
    "tools/daemon/stderr_logger.cc": {"sys/stat.h", "time.h"},
    "tools/daemon/signals.cc": {"signal.h"},
    "tools/daemon/daemon.cc": {"sys/random.h"},
    "tools/daemon/last_words.cc": {"dlfcn.h", "execinfo.h", "link.h", "signal.h"},
    "tools/daemon/main.cc": {"sys/stat.h"},  # umask
    "tools/daemon/recover.cc": {"fcntl.h", "filesystem", "sys/stat.h"},  # It exchanges two stores.
    "tools/daemon/data_directory.cc": {"fcntl.h", "filesystem", "sys/file.h", "sys/stat.h"},
    "tools/daemon/required_access.h": {"filesystem", "sys/wait.h"},
    "tools/daemon/master_keys.cc": {"chrono", "filesystem"},
    "tools/daemon/data_swap.cc": {"filesystem"},
    "tools/daemon/set_aside_data.cc": {"filesystem"},
    "tools/daemon/directory_files.cc": {"fcntl.h", "sys/file.h"},
    "tools/daemon/directory_files.h": {"filesystem"},
    "tools/daemon/unused_data.cc": {"fcntl.h", "filesystem", "sys/file.h", "sys/stat.h"},
    "tools/daemon/unused_data.h": {"chrono"},
    "tools/daemon/auto_restore.cc": {"signal.h"},
    "tools/daemon/service_manager.cc": {"sys/socket.h", "sys/un.h"},
}
# As whom root's commands act, and whose files are trusted, is the same for keywayd and for keywayctl.
HELPER_ALLOWED = {
    "tools/daemon/daemon.cc": {"keyway/owner.hpp", "keyway/trust.hpp"},
    "tools/daemon/data_directory.cc": {"keyway/owner.hpp", "keyway/trust.hpp"},
    "tools/daemon/required_access.h": {"keyway/owner.hpp"},
    "tools/daemon/data_swap.cc": {"keyway/files.hpp", "keyway/replace_file.hpp"},
    "tools/daemon/directory_files.cc": {"keyway/entry_names.hpp"},
    "tools/daemon/unused_data.cc": {"keyway/files.hpp", "keyway/replace_file.hpp"},
    "tools/daemon/start_policy.cc": {"keyway/text_file.hpp"},
    "kernel/plugin/loader.cc": {"keyway/trust.hpp"},
    # The server and the offline tools share the host's side of these two services.
    "tools/daemon/master_keys.h": {"keyway/key_source.hpp"},
    "tools/daemon/set_aside_data.cc": {"keyway/key_source.hpp"},
    "kernel/plugin/plugin_stack.cc": {"keyway/key_source.hpp"},
    "kernel/plugin/plugin_stack.h": {"keyway/inner_service.hpp"},
}
INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^>"]+)[>"]', re.M)
SUFFIXES = {".h", ".hpp", ".c", ".cc", ".cpp"}


# Headers that only some rooms of the kernel may know.
ONLY_FOR = {
    "kernel/raft/wire.h": {"raft", "replica", "core"},  # Raft's messages.
    "kernel/service/verbs.h": {"service"},  # The kinds of requests.
}


def is_test(path):
    return bool(re.search(r"(_test|_bench|_harness|_model|_fuzz|_test_util)\.\w+$|/(fixtures|tests)/", path))


def check_kernel(path, form, name):
    folder = path.split("/")[1]
    if name.startswith("kernel/"):
        target = name.split("/")[1]
        if target != folder and target not in KERNEL[folder]:
            return f"kernel/{folder} may not include kernel/{target}"
        if folder not in ONLY_FOR.get(name, {folder}):
            return f"kernel/{folder} may not know {name}"
        return None
    if name.startswith("keyway/") and name not in HELPER_ALLOWED.get(path, set()):
        return "the kernel includes the C ABI only, not sdk/cpp" if name.endswith(".hpp") else None
    if name.startswith(("absl/", "keyway/")):
        return None
    for prefix, owner in ONLY_IN.items():
        if name.startswith(prefix):
            return None if path == owner else f"only {owner} may include {prefix}"
    if is_test(path) or name.startswith(("gtest/", "gmock/")):
        if name.startswith(("gtest/", "gmock/")) and not is_test(path):
            return "gtest outside of a test"
        return None
    if form == '"':
        return "a quoted include of the kernel names its folder: kernel/... or keyway/..."
    if FORBIDDEN_SYSTEM.match(name) and name not in SYSTEM_ALLOWED.get(path, set()):
        return "the kernel touches no file, socket or clock"
    if name in SYSTEM_ALLOWED.get(path, set()):
        return None
    if "/" in name and not name.startswith("sys/"):
        return "the kernel knows no library but Abseil, toml++ and CLI11"
    if not re.match(r"^(sys/)?[a-z0-9_]+(\.h)?$", name):
        return "not a standard header"
    if re.match(r"^(lmdb|nghttp2|openssl|zlib|rocksdb|ares)", name):
        return "a plugin's library"
    return None


def check_plugin(path, form, name):
    own = "/".join(path.split("/")[:2]) + "/"
    if name.startswith("kernel/"):
        return "a plugin never includes the kernel"
    if name.startswith("plugins/") and not name.startswith(own):
        return "a plugin never includes another plugin"
    if name.startswith(("absl/log", "../")) or "/../" in name:
        return "not by a relative way out of the folder"
    return None


def check_sdk(path, form, name):
    if name.startswith(("kernel/", "plugins/")):
        return "the SDK knows neither kernel nor plugins"
    if (path, name) == ("sdk/include/keyway/crc32c.h", "sys/auxv.h"):
        return None  # On arm64 Linux, only getauxval() tells whether the processor has the CRC instructions.
    if path.startswith("sdk/include/") and not (name.startswith("keyway/") or re.match(r"^\w+\.h$", name)):
        return "the C headers include C headers and themselves only"
    if path.startswith("sdk/cpp/") and name.startswith("absl/"):
        return "sdk/cpp is header-only without Abseil"
    return None


CHECKS = {"kernel": check_kernel, "plugins": check_plugin, "sdk": check_sdk}


def main():
    root = pathlib.Path(sys.argv[1])
    faults = []
    files = 0
    for top, check in CHECKS.items():
        for file in sorted((root / top).rglob("*")):
            if file.suffix not in SUFFIXES or not file.is_file():
                continue
            path = file.relative_to(root).as_posix()
            text = file.read_text(errors="replace")
            files += 1
            for match in INCLUDE.finditer(text):
                reason = check(path, match.group(1), match.group(2))
                if reason:
                    line = text.count("\n", 0, match.start(2)) + 1
                    faults.append(f"{path}:{line}: {match.group(2)}: {reason}")
    # The check itself must be able to fail.
    probes = [check_kernel("kernel/raft/x.h", '"', "kernel/core/core.h"),
              check_kernel("kernel/replica/x.h", '"', "kernel/service/answer.h"),
              check_kernel("kernel/service/x.cc", '"', "kernel/raft/wire.h"),
              check_kernel("kernel/core/x.cc", "<", "lmdb.h"),
              check_kernel("kernel/core/x.cc", "<", "grpcpp/grpcpp.h"),
              check_kernel("kernel/core/x.cc", "<", "sys/socket.h"),
              check_kernel("kernel/core/x.cc", "<", "toml++/toml.h"),
              check_plugin("plugins/api-etcd/x.cc", '"', "kernel/base/bytes.h"),
              check_sdk("tools/ctl/x.cc", '"', "kernel/base/bytes.h")]
    if not all(probes) or files < 20:
        sys.exit("the check does not work: a planted fault was not found")
    if faults:
        sys.exit("\n".join(faults))
    print(f"{files} files keep to the arrows")


main()
