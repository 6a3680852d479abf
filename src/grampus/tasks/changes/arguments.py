"""Finds out whether a call has changed its copy of an argument whose original is used afterward."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path
from types import CodeType
from typing import Any

from grampus.domain.values.later_use import EACH, OTHER_ELEMENT, LaterUse, Steps
from grampus.tasks.changes.files import ReceivedFiles
from grampus.tasks.changes.fingerprint import Fingerprint
from grampus.tasks.changes.objects import SCALARS, best_effort, follow, part_at, parts_of, walk
from grampus.tasks.signatures.annotations import unwrapped
from grampus.tasks.values.carried_files import original_name

_MAX_ELEMENTS = 5_000
#: A brief check has this fraction of the limits.
_BRIEF_SHARES = 100
SEED_ADVICE = (
    "Pass each call a seed of its own, and create the generator in the task, or give that seed to"
    " the library as `random_state`"
)


class WatchedArgument:
    """What a later use sees of an argument, before the call."""

    def __init__(
        self,
        use: LaterUse,
        objects: list[Any],
        shares: int,
        names: Container[str],
    ) -> None:
        self.use, self._objects, self._names = use, objects, names
        self._shares = shares * _BRIEF_SHARES if use.is_brief else shares
        self._before = self._fingerprint()
        self._files = ReceivedFiles.of(self._before.paths)

    def _fingerprint(self) -> Fingerprint:
        parts = [follow(each, self.use.part) for each in self._objects]
        return Fingerprint(parts, self._shares, self._names)

    def describe_change(self, result: object) -> str:
        """Returns what is lost, or "" if nothing is lost."""
        with best_effort:
            return self._compare(result)
        return ""

    def _compare(self, result: object) -> str:
        after, name, user = self._fingerprint(), str(self.use.path[0]), self.use.user
        returned = {id(each): each for _, each in walk(result)}
        paths = {str(each) for each in returned.values() if isinstance(each, Path)}
        files = self._files.changed(paths)
        if not files and after.checksum == self._before.checksum:
            if after.generators == self._before.generators:
                return ""
            return (
                f"it drew from its copy of the generator in `{name}`, so {user} gets the same"
                f" random numbers. {SEED_ADVICE}"
            )
        is_returned = any(id(each) in returned for each in self._objects)
        if is_returned and not self.use.is_certain:
            return ""
        file = (original_name(files[0]) or Path(files[0]).name) if files else ""
        return describe_lost_change(name, user, is_returned, file)


def describe_lost_change(name: str, user: str, is_returned: bool, file: str = "") -> str:
    if user == OTHER_ELEMENT:
        advice = "Return each element's part and combine them in a later task"
    elif is_returned:
        advice = "Use this task's result there"
    else:
        advice = f"Return `{name}` and use that result"
    what = f"`{name}` (the file {file})" if file else f"`{name}`"
    return (
        f"it changed its copy of {what}, but {user} uses the original. {advice}, or copy `{name}`"
        " first if the change should stay private"
    )


def watch(
    uses: Sequence[LaterUse],
    arguments: Mapping[str, Any],
    function: object,
) -> list[WatchedArgument]:
    """`function` is about to get the arguments."""
    with best_effort:
        found = [(use, list(islice(_at(arguments, use.path), _MAX_ELEMENTS))) for use in uses]
        found = [(use, objects) for use, objects in found if objects]
        code = getattr(unwrapped(function), "__code__", None) if found else None
        shares, names = (len(found) + 3) // 4, _names_in(code) if code else set()
        return [WatchedArgument(use, objects, shares, names) for use, objects in found]
    return []


def _names_in(code: CodeType) -> set[str]:
    inner = (_names_in(each) for each in code.co_consts if isinstance(each, CodeType))
    return set(code.co_names).union(*inner)


def _at(value: Any, path: Steps) -> Iterator[Any]:
    """Yields the objects at a path that can be changed."""
    if type(value) in SCALARS:
        return
    if not path:
        yield value
    elif path[0] == EACH:
        for _, each in islice(parts_of(value), _MAX_ELEMENTS):
            yield from _at(each, path[1:])
    else:
        try:
            part = part_at(value, path[0])
        except LookupError:
            return
        yield from _at(part, path[1:])


def by_name(
    function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]
) -> dict[str, Any]:
    code = getattr(unwrapped(function), "__code__", None)
    names = code.co_varnames[: code.co_argcount] if code else ()
    rest = {f"args[{at}]": each for at, each in enumerate(args[len(names) :])}
    return {**dict(zip(names, args, strict=False)), **rest, **kwargs}
