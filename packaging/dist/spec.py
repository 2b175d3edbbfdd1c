# SPDX-License-Identifier: Apache-2.0
"""What dist.toml asks for."""

import codecs
import dataclasses
import os
import pathlib
import re
import tomllib
import typing
import unicodedata

import bases


class Refused(Exception):
    """What is wrong, with how to mend it."""


@dataclasses.dataclass
class Plugin:
    id: str
    file: str = ""  # Relative to dist.toml. Empty: the one that came with this keywayctl.
    sha256: str = ""
    options: list = dataclasses.field(default_factory=list)  # KEY=VALUE, for the checks alone.
    path: str = ""  # Instead of `file`, one of path, git and url names sources to build.
    git: str = ""
    rev: str = ""
    url: str = ""
    subdirectory: str = ""
    conformance: str = ""  # Empty: that of [checks].
    is_of_base = False  # It has no annotation, because it is not a key of dist.toml.

    def choose_conformance(self, checks: "Checks") -> str:
        return self.conformance or checks.conformance


@dataclasses.dataclass
class Dist:
    name: str
    version: str
    base: str = ""  # A name in bases.toml.
    remove: list = dataclasses.field(default_factory=list)  # IDs of the base's plugins.
    config: str = "keyway.toml"
    link: str = "dynamic"  # or "static" or "portable"
    source: str = ""  # For "static" and "portable": Keyway's sources.
    sysroot: str = ""  # For "portable": the root of the glibc to link against.
    glibc: str = ""  # The oldest that it must run on.
    formats: list = dataclasses.field(default_factory=lambda: ["dir"])
    programs: list = dataclasses.field(default_factory=lambda: ["keywayd", "keywayctl"])
    libraries: list = dataclasses.field(default_factory=list)  # Which plugins load by their names.
    strip: bool = True  # False keeps the debug symbols of programs and plugins.
    maintainer: str = "nobody <nobody@localhost>"


@dataclasses.dataclass
class Checks:
    conformance: str = "quick"  # or "off" or "full". The default for each plugin.
    time_limit: int = 60  # Seconds that one test of a plugin may take.
    smoke: bool | str = True  # Or the configuration of a single node that is tried instead.


CHOICES = {"link": ["dynamic", "static", "portable"], "conformance": ["off", "quick", "full"]}
SMALL_ARCHIVE_FORMATS = ["tar.xz", "tar.gz"]
PORTABLE_FORMATS = [*SMALL_ARCHIVE_FORMATS, "complete.tar.gz"]
FORMATS = ["dir", "tar.zst", "deb", "oci", *PORTABLE_FORMATS]
PORTABLE_NAMES = ["etcd", "etcdctl", "etcdutl", "keywayd", "keywayctl", "keyway-etcd"]
COMPLETE_PROGRAMS = ["keywayd", "keywayctl", "keyway-etcd", "keyway-plugin-test"]


TYPE_NAMES = {str: "a string in quotes", int: "a whole number", bool: "true or false", list: "an array of strings"}
FILE_BYTES_MAX = 1 << 20


def read_text(path):
    """Returns the text of a TOML file, without the byte order mark that some editors write."""
    try:
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise Refused(f"cannot read {path}: {error.strerror}") from error
    if len(data) > FILE_BYTES_MAX:
        raise Refused("the file is larger than 1 MiB: check the path")
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) or b"\0" in data[:2]:
        encoding = "UTF-32" if b"\0\0" in data[:4] else "UTF-16"
        raise Refused(f"the file is encoded as {encoding}, but TOML must be UTF-8: save it as UTF-8")
    try:
        return re.sub(r"\r\n?", "\n", data.decode().removeprefix("\ufeff"))
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise Refused(f"line {line} is not valid UTF-8: save the file as UTF-8") from error


def parse_toml(text):
    try:
        return tomllib.loads(text)
    except RecursionError as error:
        raise Refused("invalid TOML: arrays or tables are nested too deeply") from error
    except ValueError as error:
        # The usual causes are invisible or look right: a no-break space, or typographic quotes.
        strange = re.search(r'(?m)^(?:[ -!$-~\t]|"[^"\n]*")*([^\0-\x7f])', text)
        hint = ""
        if strange:
            line = text.count("\n", 0, strange.start(1)) + 1
            hint = f"; line {line} has the character {unicodedata.name(strange[1], ascii(strange[1]))} outside a string"
        raise Refused(f"invalid TOML: {error}{hint}") from error


def fill(kind, where, table):
    """An object of this class; what it does not know, lacks or cannot take is refused by name."""
    if not isinstance(table, dict):
        raise Refused(f"{where.strip('[]')} has the wrong form: write a section that begins with {where}")
    fields = {field.name: field for field in dataclasses.fields(kind)}
    for key, value in table.items():
        if key not in fields:
            raise Refused(f"{where} has the unknown key {key}; the valid keys are {', '.join(fields)}")
        types = typing.get_args(fields[key].type) or [fields[key].type]
        items = value if isinstance(value, list) else []
        if type(value) not in types or not all(isinstance(item, str) for item in items):
            raise Refused(f"{where} {key} = {value!r}: expected {', or '.join(TYPE_NAMES[one] for one in types)}")
        if value not in CHOICES.get(key, [value]):
            raise Refused(f"{where} {key} = {value!r}: expected one of {', '.join(CHOICES[key])}")
    for name, field in fields.items():
        optional = (
            field.default is not dataclasses.MISSING or field.default_factory is not dataclasses.MISSING
        )
        if name not in table and not optional:
            raise Refused(f"{where} is missing the required key {name}")
    return kind(**table)


class Spec:
    def __init__(self, file):
        self.file = pathlib.Path(file)
        self.text = read_text(self.file)
        tables = parse_toml(self.text)
        if unknown := set(tables) - {"dist", "plugin", "checks"}:
            raise Refused(f"unknown section [{unknown.pop()}]; the sections are [dist], [[plugin]] and [checks]")
        self.dist = fill(Dist, "[dist]", tables.get("dist", {}))
        self.checks = fill(Checks, "[checks]", tables.get("checks", {}))
        if not isinstance(tables.get("plugin", []), list):
            raise Refused("plugin has the wrong form: write a [[plugin]] section, with double brackets")
        self.plugins = [fill(Plugin, "[[plugin]]", table) for table in tables.get("plugin", [])]
        self.reduced_config = ""  # The stock configuration without the removed plugins, if it is shipped and differs.
        self.apply_base(tables["dist"])
        self.projects = {}  # The directory of each plugin that sources.build_all() has built.
        self.schemas = {}  # The options of each plugin, as `plugin inspect --load` lists them. tree.compose() fills it.
        self.origins = {}  # What the lock records of each plugin that sources.build_all() has built.
        self.crates = {}  # The crates in each third-party plugin. sources.build_all() and tree.compose() fill it.
        self.unchecked = {}  # For each reason, the plugins or tests that were not checked. tree.compose() fills it.
        self.is_complete = self.dist.formats == ["complete.tar.gz"]
        for key in ("programs", "libraries"):  # They become the names of files in the distribution.
            if paths := [name for name in getattr(self.dist, key) if "/" in name]:
                raise Refused(f"[dist] {key}: {paths[0]!r} is a path: write only the name of the file")
        if "keywayd" not in self.dist.programs:
            raise Refused('[dist] programs must include "keywayd", which the other programs start')
        if not re.fullmatch(r"([0-9]+(\.[0-9]+)*)?", self.dist.glibc):
            raise Refused(f'[dist] glibc = {self.dist.glibc!r}: expected a version such as "2.36"')
        if not self.dist.maintainer.isprintable():  # It becomes a line of the package's control file.
            raise Refused(f"[dist] maintainer = {self.dist.maintainer!r}: expected one line of text")
        # They become names of files and of a Debian package.
        for key, form, expected in (
            ("name", "[a-z0-9][a-z0-9+.-]+", "a Debian package name: two or more of a-z, 0-9, +, . and -"),
            ("version", "[0-9][A-Za-z0-9.+~-]*", "a digit, followed by letters, digits, ., +, ~ or -"),
        ):
            if not re.fullmatch(form, getattr(self.dist, key)):
                raise Refused(f"[dist] {key} = {getattr(self.dist, key)!r}: expected {expected}")
        if unknown := set(self.dist.formats) - set(FORMATS):
            raise Refused(f"[dist] formats: unknown format {unknown.pop()!r}; the formats are {', '.join(FORMATS)}")
        ids = [plugin.id for plugin in self.plugins]
        if not ids or len(set(ids)) < len(ids):
            raise Refused(
                'write one [[plugin]] section for each plugin: at least one, and no id twice. base = "standard" '
                "in [dist] adds the standard plugins"
            )
        if self.dist.link == "portable" or set(PORTABLE_FORMATS) & set(self.dist.formats):
            self.check_portable()

    def apply_base(self, written: dict) -> None:
        """Adds the base's plugins, and its values for the keys of [dist] that are not `written`."""
        dist, known = self.dist, bases.read_all()
        if "base" not in written:
            if dist.remove:
                raise Refused('[dist] remove needs a base, such as base = "standard"')
            return
        if dist.base not in known:
            raise Refused(f"[dist] base = {dist.base!r}: expected one of {', '.join(known)}")
        base, listed = known[dist.base], {plugin.id for plugin in self.plugins}
        for name in dist.remove:
            if name not in base.plugins:
                raise Refused(f"[dist] remove: the base has no plugin {name!r}; it has {', '.join(base.plugins)}")
            if name in listed:
                raise Refused(f"[dist] remove has {name}, but so has a [[plugin]], which replaces the base's: keep one")
        inherited = [Plugin(name) for name in base.plugins if name not in listed and name not in dist.remove]
        for plugin in inherited:
            plugin.is_of_base = True
        self.plugins = inherited + self.plugins
        dist.programs = written.get("programs", base.programs)
        dist.libraries = list(dict.fromkeys(base.libraries + dist.libraries))
        if "config" not in written and not os.path.lexists(self.file.parent / dist.config):
            dist.config = str(bases.STOCK_CONFIG)
            for name, section in bases.REQUIRED_BY_STOCK_CONFIG.items():
                if name in dist.remove:
                    raise Refused(
                        f"[dist] remove has {name}, but the stock configuration cannot run without it: keep "
                        f"it, or write a keyway.toml beside {self.file.name} that names another plugin in [{section}]"
                    )
            stock = read_text(bases.STOCK_CONFIG)
            if (reduced := bases.remove_plugins(stock, dist.remove)) != stock:
                self.reduced_config = reduced

    def check_portable(self):
        is_small = bool(self.dist.formats) and set(self.dist.formats) <= set(SMALL_ARCHIVE_FORMATS)
        if self.dist.link != "portable" or not (self.is_complete or is_small) or not self.dist.sysroot:
            raise Refused('[dist] link = "portable", the formats "tar.xz" or "tar.gz", and sysroot = "PATH" work only together')
        if self.is_complete and self.dist.programs != COMPLETE_PROGRAMS:
            raise Refused(f"[dist] programs: the complete archive needs {COMPLETE_PROGRAMS}")
        if not self.is_complete and (unknown := set(self.dist.programs) - set(PORTABLE_NAMES)):
            raise Refused(f"[dist] programs: {unknown.pop()} is not portable; choose from {', '.join(PORTABLE_NAMES)}")
        if self.dist.libraries or any(one.file or one.path or one.git or one.url for one in self.plugins):
            raise Refused('a portable executable cannot contain third-party plugins or libraries: use link = "static"')

    def path(self, name):
        """Of what the file names."""
        found = self.file.parent / name
        if not found.is_file():
            raise Refused(f"{found} does not exist; paths are relative to {self.file}")
        return found
