# SPDX-License-Identifier: Apache-2.0
"""Links programs that need nothing but glibc, from what `make build` has compiled.

Nothing is compiled again, and the build folder stays configured as it is: the words are those with which
CMake links the program, with archives in the place of libraries, and with the chosen plugins.
"""

import pathlib
import re
import shlex

import elf
from spec import Refused

PROGRAMS = {"etcd": "keyway-etcd"}  # Other names of the same.
LIBRARY = re.compile(r".*\.(a|so[.\d]*)")


def compile_parts(source, programs, plugins):
    """All that is linked; returns the build folder, which is laid out as an installation."""
    for name in plugins:
        if not (source / "plugins" / name).is_dir():
            raise Refused(f'plugin {name} is not in {source}/plugins: a third-party plugin needs file = "PATH"')
    targets = [PROGRAMS.get(name, name) for name in programs]
    targets += [*plugins, *(f"{name}_closed" for name in plugins)]
    if not (source / "build/build.ninja").exists():
        elf.run("cmake", "--preset", "release", cwd=source)
    elf.run("cmake", "--build", "--preset", "release", "--target", *targets, cwd=source)
    return source / "build"


def link_words(build, file):
    """From `: && c++ ... && :`, where more may stand at the end."""
    line = elf.run("ninja", "-C", build, "-t", "commands", "-s", file).split(" && ")[1]
    return shlex.split(line.replace(r"\$", "$"))  # $ORIGIN


def archive_of(library):
    """Of the same package; a library without one stays a file of its own."""
    stem = library.name.split(".so")[0]
    names = (stem, re.sub(r"-[\d.]+$", "", stem))  # The archive of libyaml-0.so.2 is libyaml.a.
    archives = (library.resolve().parent / f"{name}.a" for name in names)
    return next((archive for archive in archives if archive.exists()), library)


def find_libraries(build, files):
    """Returns the libraries that these files need, as archives where possible. The compiler adds its own."""
    needed, _ = elf.needed_libraries(build / file for file in files)
    return [archive_of(path) for name, path in needed.items() if not name.startswith(elf.COMPILER_RUNTIME)]


def find_runtime_archives(compiler):
    names = ("libstdc++.a", "libgcc.a")
    return [pathlib.Path(elf.run(compiler, f"-print-file-name={name}").strip()) for name in names]


def link(source, build, program, plugins, target):
    """Returns the archives of this machine that are in the program now: name -> file."""
    files = [f"bin/{PROGRAMS.get(program, program)}", *(f"lib/keyway/plugins/{name}.so" for name in plugins)]
    outer = find_libraries(build, files)
    own = [word for file in files for word in link_words(build, file) if word.endswith(".a")]
    closed = [f"plugins/{name}/{name}_closed.a" for name in plugins]
    words = [word for word in link_words(build, files[0]) if not LIBRARY.fullmatch(word)]
    after = words.index("-o") + 2
    archives = ["-Wl,--start-group", *closed, *dict.fromkeys(own), *outer, "-Wl,--end-group"]
    words[after - 1 : after] = [target.absolute(), *archives, "-static-libstdc++", "-static-libgcc"]
    if plugins:  # The file that tells the kernel of them comes from here.
        words = [word for word in words if "/keywayd.dir/" not in str(word)]
        words[1:1] = ["-std=c++23", f"-I{source}", f"-I{source}/sdk/include", *"-x c++ - -x none".split()]
    elf.run(*words, cwd=build, input=registration(source, plugins))
    return {path.name: path for path in [*outer, *find_runtime_archives(words[0])] if path.suffix == ".a"}


def registration(source, plugins):
    """As CMake fills it in."""
    entries = ["kw_plugin_entry_" + name.replace("-", "_") for name in plugins]
    declarations = "".join(f'extern "C" const kw_entry* {name}();\n' for name in entries)
    registrations = "".join(f"  RegisterStaticPlugin({name}());\n" for name in entries)
    text = (source / "tools/daemon/static_plugins.cc.in").read_text()
    return text.replace("@declarations@", declarations).replace("@registrations@", registrations)
