"""Checks whether the worker's own Python satisfies a list of requirements.

Such a list needs no environment, and its tasks start at once. The requirements of its packages have
to be installed too, in versions that fit. URLs, paths, hashes and options of an index determine
where a package comes from. That is unknown for an installed package, so lists with them get an
environment.

Lists are checked one at a time, and those that wait together read each package once. Many threads
that parse metadata would starve the event loop, and `packaging` calls `ast.parse`, which raises
SystemError in some versions of Python 3.11 and 3.12 if two threads are in it.
"""

from __future__ import annotations

import asyncio
import importlib
import os
import site
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, NamedTuple

from grampus.domain.definition.canonical_forms import canonical_name
from grampus.domain.definition.python_lines import python_versions, without_python
from grampus.domain.definition.requirements import CONSTRAINT
from grampus.system.python_request import fits
from grampus.system.side_work import log_failure

if TYPE_CHECKING:
    from packaging.requirements import Requirement

#: Maximum number of lists that are remembered. These are the newest ones.
MAX_REMEMBERED = 200
#: How often a check is tried. Another thread that formats a traceback is in `ast.parse` too.
MAX_TRIES = 3


class InstalledPackages:
    """The lists that the worker's own Python satisfies. Use it from one event loop."""

    def __init__(self, folders: Sequence[str] | None = None) -> None:
        """`folders` have the packages that a task can import. Default: those of this Python."""
        self._folders = _package_folders() if folders is None else tuple(folders)
        #: Satisfied lists, with what `_state` returned before they were checked, and `versions`.
        self._satisfied: dict[tuple[str, ...], tuple[tuple[int, ...], dict[str, str]]] = {}
        self._turn = asyncio.Lock()
        self._checks = 0
        #: Finds packages, and remembers them while checks wait and `_state` returns `_found_in`.
        self._find: _Find = partial(_find, [])
        self._found_in: tuple[int, ...] | None = None

    def __contains__(self, requires: Sequence[str]) -> bool:
        """Returns True if a check has found all packages, and none was installed or removed
        since."""
        return self.versions(requires) is not None

    def versions(self, requires: Sequence[str]) -> dict[str, str] | None:
        """Returns what `used_versions` has found for a list that is in `self`, or else None."""
        state, versions = self._satisfied.get(tuple(requires), (None, None))
        return versions if state is not None and state == self._state() else None

    async def check(self, requires: Sequence[str]) -> bool:
        """Returns True if all packages are installed. Reads their metadata in a thread if
        necessary. Returns False if the check fails: an environment works in any case."""
        if requires in self:
            return True
        self._checks += 1
        try:
            async with self._turn:
                return requires in self or await self._check(requires)
        finally:
            self._checks -= 1
            if not self._checks:
                self._found_in = None

    async def _check(self, requires: Sequence[str]) -> bool:
        if (state := self._state()) != self._found_in:
            importlib.invalidate_caches()
            self._find, self._found_in = cache(partial(_find, list(self._folders))), state
        if (versions := await self._check_in_thread(requires)) is None:
            return False
        self._satisfied.pop(key := tuple(requires), None)
        self._satisfied[key] = state, versions
        if len(self._satisfied) > MAX_REMEMBERED:
            del self._satisfied[next(iter(self._satisfied))]
        return True

    async def _check_in_thread(self, requires: Sequence[str]) -> dict[str, str] | None:
        for _ in range(MAX_TRIES):
            try:
                return await asyncio.to_thread(used_versions, requires, self._find)
            except Exception as error:
                log_failure("checking the installed packages", error)
        return None

    def lists(self) -> list[tuple[str, ...]]:
        """Returns the lists that are in `self`."""
        if not self._satisfied:
            return []
        now = self._state()
        return [requires for requires, (state, _) in self._satisfied.items() if state == now]

    def _state(self) -> tuple[int, ...]:
        """Returns when an entry of each folder was last added or removed. Each installation, update
        or removal of a package does that, because the folder of its metadata has its version."""
        return tuple(map(_changed_at, self._folders))


def used_versions(requires: Sequence[str], find: _Find) -> dict[str, str] | None:
    """Returns the versions of the packages that satisfy a list, or None if some are missing.

    What only this machine can have is left out: Grampus, packages that came from no index, and
    labels of builds such as `+cpu`."""
    if not fits(python_versions(requires)):
        return None
    requires, versions = without_python(requires), {}

    def record(name: str) -> _Package | None:
        found = find(name)
        if found is not None and found.is_from_index:
            versions[canonical_name(name)] = found.version.partition("+")[0]
        return found

    wanted = [line for line in requires if not line.startswith(CONSTRAINT)]
    limits = [line for line in requires if line.startswith(CONSTRAINT)]
    if not is_satisfied(wanted, record) or (limits and not is_satisfied(limits, find)):
        return None
    versions.pop("grampus", None)
    return versions


def is_satisfied(requires: Sequence[str], find: _Find) -> bool:
    """Returns True if `find` finds all packages that the canonical lines `requires` name, and all
    that those require. Reads many files."""
    # Imported here, because few workers need it and it takes a part of their start.
    from packaging.requirements import Requirement

    limits = [line for line in requires if line.startswith(CONSTRAINT)]
    try:
        # Requirement refuses paths, hashes and options.
        wanted = [Requirement(line) for line in requires if line not in limits]
        return _are_installed(wanted, find) and all(
            _is_kept(Requirement(line.removeprefix(CONSTRAINT)), find) for line in limits
        )
    except (ValueError, TypeError, KeyError, OSError):
        return False  # Also if a package has no proper metadata.


class _Package(NamedTuple):
    version: str
    requires: Sequence[Requirement]
    is_from_index: bool


_Find = Callable[[str], _Package | None]


def _are_installed(wanted: Iterable[Requirement], find: _Find) -> bool:
    """Returns True if the packages `wanted` and all that they require are installed. Raises the
    errors of broken metadata."""
    #: Requirements, each with the requested extras of the package that has it.
    todo = [(requirement, frozenset({""})) for requirement in wanted]
    expanded: set[tuple[str, frozenset[str]]] = set()
    while todo:
        requirement, asked = todo.pop()
        if not _applies(requirement, asked):
            continue
        found = find(requirement.name)
        if found is None or not _fits(requirement, found):
            return False
        extras = frozenset({"", *requirement.extras})
        if (requirement.name, extras) not in expanded:
            expanded.add((requirement.name, extras))
            todo += [(needed, extras) for needed in found.requires]
    return True


def _is_kept(limit: Requirement, find: _Find) -> bool:
    """Returns False if a package is installed in a version that a limit excludes."""
    found = find(limit.name) if _applies(limit, {""}) else None
    return found is None or _fits(limit, found)


def _applies(requirement: Requirement, extras: Collection[str]) -> bool:
    marker = requirement.marker
    return marker is None or any(marker.evaluate({"extra": extra}) for extra in extras)


def _fits(requirement: Requirement, found: _Package) -> bool:
    # A pre-release that is installed counts, as it does for pip.
    return not requirement.url and requirement.specifier.contains(found.version, prereleases=True)


def _find(folders: list[str], name: str) -> _Package | None:
    """Returns the package that an import finds, or None."""
    from importlib.metadata import distributions

    from packaging.requirements import Requirement

    found = next(iter(distributions(name=name, path=folders)), None)
    if found is None:
        return None
    fields = found.metadata  # Each access reads the file again.
    lines = fields.get_all("Requires-Dist") or found.requires or ()
    # conda's packages name the folder in which they were built.
    is_from_index = not found.read_text("direct_url.json") or "conda" in (
        found.read_text("INSTALLER") or ""
    )
    return _Package(fields["Version"], [Requirement(line) for line in lines], is_from_index)


def _package_folders() -> tuple[str, ...]:
    """Returns the folders in which a process of a task finds packages. PYTHONPATH of the worker is
    left out, because tasks do not get it."""
    folders = [site.getusersitepackages()] if site.ENABLE_USER_SITE else []
    return (*folders, *site.getsitepackages())


def _changed_at(folder: str) -> int:
    try:
        return os.stat(folder).st_mtime_ns
    except OSError:
        return 0
