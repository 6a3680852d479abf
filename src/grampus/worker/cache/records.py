"""Builds the record of what an attempt read, and checks whether a record still holds.

All functions block on the disk. They raise NotCacheable and OSError.
"""

from __future__ import annotations

import hashlib
import json
import os
import zlib
from functools import cache
from typing import TypeVar

import msgspec
from msgspec import Struct

from grampus.domain.cache.keys import first_difference
from grampus.tasks.cache.hints import INSTALLED_PROJECT
from grampus.tasks.cache.stamps import ABSENT, is_untouched, is_within, listing, stamp, version
from grampus.worker.cache.file_contents import Content, FileContents, ModuleUse, NotCacheable

T = TypeVar("T")
_Stamp = tuple[str, os.stat_result | None]

#: Beyond this many bytes, the largest outside files are compared by their `version`.
MAX_HASHED_BYTES = 1 << 30
PROJECT, ENVIRONMENT = "{project}", "{environment}"
#: The copy of a project that its environment has installed in editable mode.
_INSTALLED_PROJECT = ENVIRONMENT + INSTALLED_PROJECT


class Observed(Struct, frozen=True):
    """The watcher's report. See `tasks.cache.observer`."""

    doubt: str = ""
    paths: dict[str, tuple[str, str]] = {}
    listings: dict[str, list[str]] = {}
    own_paths: dict[str, bool] = {}
    own_listings: dict[str, bool] = {}
    hints: dict[str, list[str]] = {}
    uses_network: bool = False

    @staticmethod
    def decode(data: bytes) -> Observed:
        return _decode(data, Observed)


class Record(Struct, forbid_unknown_fields=True):
    """What a result depends on besides its key."""

    #: Digests of the worker's variables, and of the facts about the attempt that the task used.
    environment: dict[str, str] = {}
    facts: dict[str, str] = {}
    #: How each path is compared (see `Files.state`), its name, and its state.
    paths: list[tuple[str, str, str]] = []
    #: The tasks and workflows whose functions were used, and the modules that were looked for.
    functions: tuple[str, ...] = ()
    imports: tuple[str, ...] = ()
    #: What the task used that only an age limit allows: "the network", "the clock" or "".
    unseen: str = ""

    def encode(self) -> bytes:
        try:
            data = msgspec.json.encode(self)
        except UnicodeEncodeError:  # Only `json` takes file names that aren't UTF-8.
            data = json.dumps(msgspec.structs.asdict(self)).encode()
        return zlib.compress(data, 1)

    @staticmethod
    def decode(data: bytes) -> Record:
        return _decode(zlib.decompress(data), Record)


def _decode(data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except msgspec.DecodeError:  # See `Record.encode`.
        return msgspec.convert(json.loads(data), kind)


class Files:
    """The files that one attempt sees, compared with one record."""

    def __init__(self, contents: FileContents, roots: dict[str, str], record: Record) -> None:
        """`roots` has the folders that differ between attempts or workers, by their placeholder."""
        self._contents, self._roots, self._record = contents, roots, record
        #: The files that were hashed, by name.
        self.read: dict[str, Content] = {}

    def find_change(self, environment: dict[str, str], facts: dict[str, str]) -> str:
        """Returns the first difference from the record, or ""."""
        record = self._record
        used = {name: facts.get(name, "") for name in record.facts}
        if change := first_difference(record.environment | record.facts, environment | used):
            return change
        for how, name, before in record.paths:
            if (now := self.state(how, name)) == before:
                continue
            if how == "packages":
                return _describe_packages(set(before.split()), set(now.split()))
            if how in ("listing", "imports"):
                return f"the list of files in {self.shown(name)} changed"
            change = "appeared" if before == ABSENT else "is gone" if now == ABSENT else "changed"
            return f"{self.shown(name)} {change}"
        return ""

    def add_project(self, observed: Observed, module: str) -> None:
        """Records what the attempt used in its own folder, as it was before the attempt began.
        `module` is the one that declares the task."""
        home = f"/{module.replace('.', '/')}.py"
        ways = dict.fromkeys(sorted(observed.own_paths), "content")
        for name, is_read in observed.own_paths.items():
            if module and self._is_imported(name) and not is_read:
                ways[name] = "home" if name.endswith(home) else "module"
            self.state(ways[name], PROJECT + name)
        reads_source = any(content.reads_source for content in self.read.values())
        for name, how in ways.items():
            self._add("content" if reads_source else how, PROJECT + name)
        for name, is_whole in sorted(observed.own_listings.items()):
            self._add("listing" if is_whole else "imports", PROJECT + name)

    def add_outside(self, observed: Observed) -> None:
        """Records all other paths. They must be as the attempt first saw them, which rules out both
        side effects and inputs that changed midway."""
        stamps = {path: _unchanged(path, seen) for path, seen in observed.paths.items()}
        sizes = [(status.st_size if status else 0, path) for path, (_, status) in stamps.items()]
        # These come first, because a package explains a miss better than one of its files.
        for path in sorted(observed.listings):
            if path.endswith(("/site-packages", "/dist-packages")):
                self._add("packages", self._name(path))
        # Nothing tells which modules a child process looked for.
        knows_imports = self._record.imports and "child" not in observed.hints
        modules = self._installed_modules(observed) if knows_imports else set()
        total = 0
        for size, path in sorted(sizes):
            total += size
            how = "content" if total <= MAX_HASHED_BYTES else "version"
            how, name = "module" if path in modules else how, self._name(path)
            kind, status = stamps[path]
            if status and (now := self._contents.current_status(path, status)) is not status:
                if not is_untouched(path, observed.paths[path][1], now):
                    raise NotCacheable(f"{path} changed while it ran")
                status = now
            self._record.paths.append((how, name, self._describe(how, name, path, (kind, status))))
        for path, names in sorted(observed.listings.items()):
            is_searched = knows_imports and path not in observed.hints.get("listed", ())
            if is_searched and is_within(self._name(path), _INSTALLED_PROJECT):
                self._add("imports", self._name(path))
            elif self._add("listing", self._name(path)) != _digest(names):
                raise NotCacheable(f"the list of files in {path} changed while it ran")

    def _is_imported(self, path: str) -> bool:
        stem, suffix = os.path.splitext(os.path.basename(path))
        return suffix == ".py" and (stem in self._record.imports or stem == "__init__")

    def _installed_modules(self, observed: Observed) -> set[str]:
        """Returns the files of workspace members that the attempt has only imported."""
        installed = [
            each
            for each in observed.paths
            if INSTALLED_PROJECT in each and is_within(self._name(each), _INSTALLED_PROJECT)
        ]
        modules = set(filter(self._is_imported, installed))
        for path in modules:
            self.state("module", self._name(path))
        if any(content.reads_source for content in self.read.values()):
            return set()
        return modules.difference(observed.hints.get("read", ()))

    def _add(self, how: str, name: str) -> str:
        state = self.state(how, name)
        self._record.paths.append((how, name, state))
        return state

    def state(self, how: str, name: str) -> str:
        """Describes a folder by its whole `listing`, its `packages`, or what matters to `imports`.
        Describes a file by its `content`, by its `version` on this machine, or by the code that is
        used of a `module` or of the task's `home` module."""
        path = self._path(name)
        if how == "listing":
            return _digest(listing(path))
        if how == "packages":
            names = (each.partition(".dist-info/") for each in listing(path))
            return " ".join(package for package, suffix, _ in names if suffix)
        if how == "imports":
            return _digest([each for each in listing(path) if self._is_importable(each)])
        kind, status = stamp(path)
        status = status and self._contents.current_status(path, status)
        return self._describe(how, name, path, (kind, status))

    def _describe(self, how: str, name: str, path: str, stamped: _Stamp) -> str:
        """Returns the state that a path had when it was stamped, never a later one."""
        kind, status = stamped
        if kind.startswith("folder") and name.startswith((PROJECT, f"{_INSTALLED_PROJECT}/")):
            return "folder"
        if status is None:
            return without_roots(kind, self._roots)
        if how == "version":
            return f"{kind} {_boot_id()} {version(status)}"
        use = None if how == "content" else ModuleUse(self._record.functions, how == "home")
        environment = self._roots[ENVIRONMENT] if name.startswith(ENVIRONMENT) else ""
        content = self.read[name] = self._contents.read(path, status, use, environment)
        return f"{kind} {content.digest}"

    def _is_importable(self, entry: str) -> bool:
        name = entry.partition("/")[0]
        stem, dot, _ = name.partition(".")
        if name.endswith((".dist-info", ".egg-info")):
            return True
        return stem in self._record.imports and (not dot or name.endswith((".py", ".pyc", ".so")))

    def shown(self, name: str) -> str:
        if name.startswith(PROJECT):
            return name.removeprefix(PROJECT).lstrip("/") or "its folder"
        return self._path(name)

    def _name(self, path: str) -> str:
        for placeholder, folder in self._roots.items():
            if path.startswith(folder) and is_within(path, folder):
                return placeholder + path.removeprefix(folder)
        return path

    def _path(self, name: str) -> str:
        placeholder, slash, rest = name.partition("/")
        return self._roots[placeholder] + slash + rest if placeholder else name


def without_roots(text: str, roots: dict[str, str]) -> str:
    for placeholder, folder in roots.items():
        text = text.replace(folder, placeholder)
    return text


def _describe_packages(before: set[str], now: set[str]) -> str:
    """Both have names such as `pandas-2.2.3`."""
    old, new = (
        dict(each.partition("-")[::2] for each in side) for side in (before - now, now - before)
    )
    if name := min(old.keys() & new.keys(), default=""):
        return f"the package {name} changed from {old[name]} to {new[name]}"
    return f"the package {min(new or old)} was {'installed' if new else 'removed'}"


def _unchanged(path: str, seen: tuple[str, str]) -> _Stamp:
    kind, status = stamp(path)
    if kind != seen[0] or not is_untouched(path, seen[1], status):
        change = "was created" if seen[0] == ABSENT else "changed"
        raise NotCacheable(f"{path} {change} while it ran")
    return kind, status


def _digest(names: list[str]) -> str:
    return hashlib.sha256(os.fsencode("\0".join(names))).hexdigest()[:32]


@cache
def _boot_id() -> str:
    with open("/proc/sys/kernel/random/boot_id") as file:
        return file.read().strip()
