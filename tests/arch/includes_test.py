#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks the arrows between folders over every #include line.

  tools   -> host, lib, sdk and of the kernel only its utilities, parser and loader; never a plugin or another program
  host    -> kernel, lib, sdk   in the layers of HOST; never a plugin or a program; of the kernel only KERNEL_FOR_HOST
  plugins -> lib, sdk       never kernel, host, tools or another plugin
  kernel  -> sdk/include    and lib/release; never sdk/cpp or a plugin's library, no files, sockets or clocks
  lib     -> lib, sdk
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
    "plugin": {"base"},
    "state": {"auth", "base", "mvcc", "lease", "member"},
    "engine": {"base", "mvcc", "state"},
    "replica": {"auth", "base", "raft", "mvcc", "lease", "member", "state", "engine"},
    "service": {"auth", "base", "state", "engine", "replica", "raft", "mvcc", "watch", "lease", "member"},
    "api": {"auth", "base", "raft", "replica", "service", "state"},
    "core": {"api", "base", "state", "engine", "replica", "service", "raft", "mvcc", "watch", "lease", "member"},
}
# The folders of the host. Each may include those before it.
HOST = ["policy", "config", "auth", "plugins", "system", "common", "times", "offline", "data", "start", "restart", "live", "admission", "memory", "telemetry", "reports", "node"]
# The kernel's headers that the running host may include, apart from base and plugin.
KERNEL_FOR_HOST = {
    "kernel/api/view.h", "kernel/api/kernel.h",  # The running member.
    "kernel/api/member_handle.h", "kernel/replica/core_config.h",  # Its start, its stop and its clients' requests.
    # These constants and helpers give no access to a member.
    "kernel/auth/users.h", "kernel/core/timer.h", "kernel/raft/quorum.h", "kernel/service/cluster/rule_changes.h",
    "kernel/state/key_prefix.h", "kernel/member/membership.h",
}
# host/offline uses the kernel's internals on a stopped member. Other folders see only this header of it.
OFFLINE_ENTRY = "host/offline/offline.h"
# The most headers of the kernel, apart from base and plugin, that the running host may reach, directly or not.
REACHED_HEADERS_MAX = 60
KERNEL_LOGIC = re.compile(r"kernel/(?!base/|plugin/)")
# The view returns constant objects, and the running host must not make them writable.
INTERNALS = re.compile(r"\bconst_cast<\s*(\w+::)*[A-Z]|\.work\(\)")
# A method of the view is const, and so is the target of a pointer or reference that it returns.
WRITABLE = re.compile(r"^  (?!const )[\w:<>]+[*&] \w+\(|^  (?!explicit )\w[^(;]*\((?![^;{]*\) const\b)", re.M)
NO_CODE = re.compile(r'//.*|\[\[nodiscard\]\] |"(\\.|[^"\\\n])*"')
# Folder of tools -> folders of the kernel and of the host that it may include.
SHARED = {"kernel/base", "kernel/plugin", "host/config", "host/auth", "host/plugins", "host/system", "host/common"}
TOOLS = {"tools/ctl": SHARED, "tools/etcd": SHARED, "tools/daemon": {*SHARED, "host/start", "host/node"}}
# Files, sockets, time: a plugin's business. The loader looks at libraries.
FORBIDDEN_SYSTEM = re.compile(
    r"^(fstream|filesystem|chrono|ctime|time\.h|fcntl\.h|dlfcn\.h|poll\.h|signal\.h|netdb\.h"
    r"|netinet/.*|arpa/.*|sys/(socket|mman|stat|epoll|file|random|time|uio|un)\.h)$")
SYSTEM_ALLOWED = {
    "kernel/plugin/loader.cc": {"dlfcn.h", "fcntl.h", "sys/stat.h", "filesystem"},
    "kernel/plugin/library_trust.cc": {"sys/stat.h", "filesystem", "fstream"},
    "kernel/base/futex.h": {"linux/futex.h"},
    "kernel/base/check.h": {"poll.h"},
    "kernel/base/log.cc": {"poll.h"},
}
# Whose files are trusted is the same for keywayd and for keywayctl.
HELPER_ALLOWED = {
    "kernel/plugin/library_trust.cc": {"keyway/trust.hpp"},
}
INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^>"]+)[>"]', re.M)
SUFFIXES = {".h", ".hpp", ".c", ".cc", ".cpp"}


# Headers that only some rooms of the kernel may know.
ONLY_FOR = {
    "kernel/raft/wire.h": {"raft", "replica", "core"},  # Raft's messages.
    "kernel/service/verbs.h": {"service"},  # The kinds of requests.
}


def is_test(path):
    return bool(re.search(r"_test\.\w+$|/(testing|tests)/", path))


def is_running_host(path):
    is_offline = path.startswith("host/offline/") and path != OFFLINE_ENTRY
    return path.startswith("host/") and not is_offline and not is_test(path)


def check_boundary(path, text):
    """Returns the places at which the running host could write the kernel's fields."""
    if path == "kernel/api/view.h":
        pattern, reason = WRITABLE, "the view must be constant"
    elif is_running_host(path):
        pattern, reason = INTERNALS, "the running host may not use the kernel's internals"
    else:
        return []
    code = NO_CODE.sub("", text)
    return [f"{path}:{len(code[:match.end()].splitlines())}: {match.group().strip()}: {reason}. "
            "Add an operation to kernel/api/kernel.h" for match in pattern.finditer(code)]


def trace_includes(includes):
    """Returns a shortest include chain for each file that the running host reaches, the nearest files first."""
    chains = {path: [path] for path in includes if is_running_host(path)}
    queue = list(chains)
    for path in queue:
        for name in includes[path]:
            if name in includes and name not in chains:
                chains[name] = [*chains[path], name]
                queue.append(name)
    return chains


def check_reach(includes):
    """Returns the faults if the running host reaches too many kernel headers. `includes` has each file's includes."""
    chains = [chain for path, chain in trace_includes(includes).items() if KERNEL_LOGIC.match(path)]
    if len(chains) <= REACHED_HEADERS_MAX:
        return []
    # The deepest chains are listed, because one new include usually brings in the headers below it.
    return [f"the running host reaches {len(chains)} kernel headers, and the limit is {REACHED_HEADERS_MAX}. "
            "Remove an include, or declare the class instead. These are the longest include chains:",
            *("  " + " -> ".join(chain) for chain in chains[REACHED_HEADERS_MAX:])]


def check_kernel(path, form, name):
    folder = path.split("/")[1]
    if ".." in name.split("/"):
        return "name the header by its path from the repository's root"
    if name.startswith("kernel/"):
        target = name.split("/")[1]
        if target != folder and target not in KERNEL[folder]:
            return f"kernel/{folder} may not include kernel/{target}"
        if folder not in ONLY_FOR.get(name, {folder}):
            return f"kernel/{folder} may not know {name}"
        return None
    if name.startswith(("host/", "lib/", "tools/", "plugins/")):
        return None if name.startswith("lib/release/") else "the kernel includes no host, program, plugin or shared library"
    if name.startswith("keyway/") and name not in HELPER_ALLOWED.get(path, set()):
        return "the kernel includes the C ABI only, not sdk/cpp" if name.endswith(".hpp") else None
    if name.startswith(("absl/", "keyway/")):
        return None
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
        return "the kernel knows no library but Abseil"
    if not re.match(r"^(sys/)?[a-z0-9_]+(\.h)?$", name):
        return "not a standard header"
    if re.match(r"^(lmdb|nghttp2|openssl|zlib|rocksdb|ares)", name):
        return "a plugin's library"
    return None


def check_tool(path, form, name):
    own, target = ("/".join(text.split("/")[:2]) for text in (path, name))
    if name.startswith(("kernel/", "host/", "plugins/", "tools/")) and target not in {own, *TOOLS.get(own, ())}:
        return f"{own} may not include {target}"
    return f"{own} may not know {name}" if name in ONLY_FOR else None


def check_host(path, form, name):
    own = path.split("/")[1]
    if ".." in name.split("/") or (form == '"' and "/" not in name):
        return "name the header by its path from the repository's root"
    if name.startswith(("plugins/", "tools/")):
        return "the host includes neither a plugin nor a program"
    if name.startswith("host/") and HOST.index(name.split("/")[1]) > HOST.index(own):
        return f"host/{own} may not include a higher layer"
    if is_running_host(path):
        if KERNEL_LOGIC.match(name) and name not in KERNEL_FOR_HOST:
            return "the running host reaches the kernel through kernel/api"
        if name.startswith("host/offline/") and name != OFFLINE_ENTRY:
            return f"offline work has one entry, {OFFLINE_ENTRY}"
    if own == "policy" and not is_test(path) and FORBIDDEN_SYSTEM.match(name):
        return "the simulator runs host/policy, so it touches no file, socket or clock"
    return "the host may not know Raft's messages" if name == "kernel/raft/wire.h" else None


def check_lib(path, form, name):
    if name.startswith(("kernel/", "host/", "plugins/", "tools/")):
        return "a shared library includes neither the kernel, a plugin nor a program"
    return None


def check_plugin(path, form, name):
    own = "/".join(path.split("/")[:2]) + "/"
    if name.startswith(("kernel/", "host/", "tools/")):
        return "a plugin never includes the kernel or a program"
    if name.startswith("plugins/") and not name.startswith(own):
        return "a plugin never includes another plugin"
    # Newer versions of gRPC write to Abseil's log, and this file passes their messages on to the node's log.
    if name.startswith("absl/log") and path != "plugins/transport-grpc/grpc_runtime.cc":
        return "a plugin writes to the node's log, not to Abseil's"
    if name.startswith("../") or "/../" in name:
        return "not by a relative way out of the folder"
    return None


def check_sdk(path, form, name):
    if name.startswith(("kernel/", "host/", "plugins/", "tools/", "lib/")):
        return "the SDK includes no other folder"
    if (path, name) == ("sdk/include/keyway/crc32c.h", "sys/auxv.h"):
        return None  # On arm64 Linux, only getauxval() tells whether the processor has the CRC instructions.
    if path.startswith("sdk/include/") and not (name.startswith("keyway/") or re.match(r"^\w+\.h$", name)):
        return "the C headers include C headers and themselves only"
    if path.startswith("sdk/cpp/") and name.startswith("absl/"):
        return "sdk/cpp is header-only without Abseil"
    return None


CHECKS = {"kernel": check_kernel, "host": check_host,
          "lib": check_lib, "plugins": check_plugin, "sdk": check_sdk, "tools": check_tool}


def resolve(root, name):
    """Returns the path of a header of lib/, which its users include by a shorter name. The kernel may use lib/release."""
    for folder in ("lib", "lib/etcd_codec", "lib/etcd_file", "lib/release"):
        if (root / folder / name).is_file():
            return f"{folder}/{name}"
    return name


def main():
    root = pathlib.Path(sys.argv[1])
    faults = []
    includes = {}
    for top, check in CHECKS.items():
        for file in sorted((root / top).rglob("*")):
            if file.suffix not in SUFFIXES or not file.is_file():
                continue
            path = file.relative_to(root).as_posix()
            text = file.read_text(errors="replace")
            includes[path] = [match.group(2) for match in INCLUDE.finditer(text)]
            faults += check_boundary(path, text)
            for match in INCLUDE.finditer(text):
                reason = check(path, match.group(1), resolve(root, match.group(2)))
                if reason:
                    line = text.count("\n", 0, match.start(2)) + 1
                    faults.append(f"{path}:{line}: {match.group(2)}: {reason}")
    faults += check_reach(includes)
    # The check itself must be able to fail.
    probes = [check_kernel("kernel/raft/x.h", '"', "kernel/core/core.h"),
              check_kernel("kernel/replica/x.h", '"', "kernel/service/answer.h"),
              check_kernel("kernel/service/x.cc", '"', "kernel/raft/wire.h"),
              check_kernel("kernel/core/x.cc", "<", "lmdb.h"),
              check_kernel("kernel/core/x.cc", "<", "grpcpp/grpcpp.h"),
              check_kernel("kernel/core/x.cc", "<", "sys/socket.h"),
              check_kernel("kernel/core/x.cc", "<", "toml++/toml.h"),
              check_plugin("plugins/api-etcd/x.cc", '"', "kernel/base/bytes.h"),
              check_kernel("kernel/core/x.cc", '"', "host/node/daemon.h"),
              check_kernel("kernel/core/x.cc", '"', resolve(root, "backup/name.h")),
              check_plugin("plugins/api-etcd/x.cc", '"', "tools/ctl/client/client.h"),
              check_tool("tools/ctl/x.cc", '"', "kernel/core/core.h"),
              check_kernel("kernel/core/x.cc", '"', "host/policy/autopilot.h"),
              check_host("host/policy/x.cc", '"', "host/live/live_config.h"),
              check_host("host/node/x.cc", '"', "tools/daemon/signals.h"),
              check_host("host/policy/x.cc", '"', "kernel/service/service.h"),
              check_host("host/data/x.cc", '"', "host/offline/state_import.h"),
              check_host(OFFLINE_ENTRY, '"', "kernel/core/core.h"),
              check_kernel("kernel/service/x.cc", '"', "kernel/api/kernel.h"),
              check_host("host/node/x.cc", '"', "kernel/core/node.h"),
              check_reach({**includes, "kernel/api/view.h": ["kernel/service/service.h"]}),
              check_boundary("host/node/x.cc", "const_cast<raft::Raft&>(kernel.raft()).Campaign();"),
              check_boundary("kernel/api/view.h", "  raft::Raft& raft() const;"),
              check_boundary("kernel/api/view.h", "  void Compact(int64_t revision);"),
              check_boundary("kernel/api/view.h", "  [[nodiscard]] bool Compact(int64_t revision);"),
              check_host("host/node/x.cc", '"', "../offline/state_import.h"),
              check_host(OFFLINE_ENTRY, '"', "offline_recovery.h"),
              check_kernel("kernel/api/view.h", '"', "kernel/api/../service/service.h"),
              check_tool("tools/daemon/x.cc", '"', "kernel/raft/raft.h"),
              check_lib("lib/backup/x.cc", '"', "tools/ctl/client/client.h"),
              check_sdk("sdk/cpp/x.hpp", '"', resolve(root, "keyway/etcd_file.hpp")),
              check_sdk("sdk/validator/x.cc", '"', "kernel/base/bytes.h")]
    if not all(probes) or len(includes) < 20:
        sys.exit("the check does not work: a planted fault was not found")
    if faults:
        sys.exit("\n".join(faults))
    reached = sum(1 for path in trace_includes(includes) if KERNEL_LOGIC.match(path))
    print(f"{len(includes)} files keep to the arrows, and the running host reaches {reached} kernel headers")


main()
