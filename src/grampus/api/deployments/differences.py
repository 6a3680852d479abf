"""Compares definitions and their code, as unified diffs."""

from __future__ import annotations

import asyncio
import difflib
import re
from itertools import accumulate
from typing import Literal
from zipfile import ZipInfo

import msgspec

from grampus.api.backend import Backend
from grampus.api.definitions.code import TEXT_LIMIT, Code, read_code
from grampus.api.responses import definition_fields
from grampus.api.schemas.workflows.sources import FileDiff
from grampus.domain.workflow import Workflow
from grampus.system.allowance import ITEM, JSON_BYTE, spend

#: Maximum number of characters that one request compares.
_BUDGET = 16 * 1024 * 1024
#: Maximum number of pairs of lines that are looked at for one file.
_MAX_STEPS = 1_000_000
_CONTEXT = 3
#: The microseconds for writing a byte of a definition as YAML.
_YAML_BYTE = 2

_Entry = tuple[int, int, bool] | None


def definition_text(workflow: Workflow | None) -> str:
    """Returns a definition as YAML, with passwords hidden."""
    spend(0 if workflow is None else _YAML_BYTE * len(msgspec.json.encode(workflow)))
    from grampus.sdk.loading.yaml.dump import dump

    return "" if workflow is None else dump(msgspec.convert(definition_fields(workflow), Workflow))


def definition_diff(old: Workflow | None, new: Workflow) -> str:
    return text_diff(definition_text(old), definition_text(new))


def text_diff(old: str, new: str) -> str:
    """Returns the hunks of a unified diff."""
    spend(ITEM + 3 * JSON_BYTE * (len(old) + len(new)))
    a, b = _lines(old), _lines(new)
    start = max(0, _common(a, b) - _CONTEXT)
    a, b = a[start:], b[start:]
    end = max(0, _common(a[::-1], b[::-1]) - _CONTEXT)
    a, b = a[: len(a) - end], b[: len(b) - end]
    lines = []
    for group in _Matcher(a, b).get_grouped_opcodes(_CONTEXT):
        (_, a_first, _, b_first, _), (_, _, a_end, _, b_end) = group[0], group[-1]
        lines.append(f"@@ -{_range(start, a_first, a_end)} +{_range(start, b_first, b_end)} @@")
        for kind, a_from, a_to, b_from, b_to in group:
            lines += [f"{' ' if kind == 'equal' else '-'}{line}" for line in a[a_from:a_to]]
            if kind != "equal":
                lines += [f"+{line}" for line in b[b_from:b_to]]
    return "".join(f"{line}\n" for line in lines)


class _Matcher(difflib.SequenceMatcher[str]):
    """Takes at most `_MAX_STEPS`, after which the rest counts as replaced. Without a limit,
    `difflib` takes cubic time for lines that repeat, as in data files."""

    def __init__(self, a: list[str], b: list[str]) -> None:
        super().__init__(None, a, b)
        places: dict[str, list[int]] = self.b2j  # type: ignore[attr-defined]
        self._steps = [0, *accumulate(1 + len(places.get(line, ())) for line in a)]
        self._left = _MAX_STEPS

    def find_longest_match(
        self, alo: int = 0, ahi: int | None = None, blo: int = 0, bhi: int | None = None
    ) -> difflib.Match:
        self._left -= self._steps[-1 if ahi is None else ahi] - self._steps[alo]
        if self._left < 0:
            return difflib.Match(alo, blo, 0)
        return super().find_longest_match(alo, ahi, blo, bhi)


def _range(start: int, first: int, end: int) -> str:
    """Returns the lines of a hunk as its header has them. An empty range names the line before."""
    count = end - first
    return f"{start + first + bool(count)}" + (f",{count}" if count != 1 else "")


def _lines(text: str) -> list[str]:
    return text.replace("\r\n", "\n").removesuffix("\n").split("\n") if text else []


def _common(a: list[str], b: list[str]) -> int:
    """Returns the number of equal lines at the beginning."""
    pairs = enumerate(zip(a, b, strict=False))
    return next((n for n, (x, y) in pairs if x != y), min(len(a), len(b)))


class CodeComparison:
    """Compares bundles for one request. A file that many workflows share is compared once."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._left = _BUDGET
        #: The last two bundles. The workflows of a project share theirs.
        self._opened: dict[str | None, Code | None] = {}
        self._known: dict[tuple[str, _Entry, _Entry], FileDiff] = {}

    async def files(self, old: str | None, new: str | None) -> list[FileDiff] | None:
        """Returns the files in which two bundles differ, or None if one of them is not stored."""
        if old == new:
            return []
        self._opened = {
            hash: self._opened.get(hash) or await read_code(self._backend, hash)
            for hash in (old, new)
        }
        before, after = self._opened[old], self._opened[new]
        if before is None or after is None:
            return None
        return await asyncio.to_thread(self._compare, before, after)

    def _compare(self, old: Code, new: Code) -> list[FileDiff]:
        found = []
        for path in sorted(old.files.keys() | new.files.keys()):
            key = path, _entry(old.files.get(path)), _entry(new.files.get(path))
            if key[1] == key[2]:
                continue
            if key not in self._known or self._left < 0:
                self._known[key] = self._file(old, new, *key)
            self._left -= len(self._known[key].diff)
            found.append(self._known[key])
        return found

    def _file(self, old: Code, new: Code, path: str, before: _Entry, after: _Entry) -> FileDiff:
        change: Literal["added", "removed", "changed"] = "changed"
        if before is None or after is None:
            change = "added" if before is None else "removed"
        sizes = [each[0] for each in (before, after) if each]
        diff = note = ""
        if before and after and before[:2] == after[:2]:
            note = "made executable" if after[2] else "no longer executable"
        elif max(sizes) > TEXT_LIMIT:
            note = "too large to compare"
        elif self._left < 0:
            note = "not compared, because there are too many changes"
        else:
            self._left -= sum(sizes)
            a, b = old.text(path) if before else "", new.text(path) if after else ""
            if a is None or b is None:
                note = "binary"
            elif _declares_workflow(path, a) or _declares_workflow(path, b):
                note = "a workflow file"  # Its definition is shown instead, without passwords.
            elif not (diff := text_diff(a, b)):
                note = "only line endings or encoding" if before and after else "empty"
        return FileDiff(path=path, change=change, diff=diff, note=note)


def _declares_workflow(path: str, text: str) -> bool:
    is_yaml = path.lower().endswith((".yaml", ".yml"))
    return is_yaml and bool(
        re.search(r"^[{'\"]{0,2}(workflow|service)\W?: +[^\s#]", text, re.MULTILINE)
    )


def _entry(info: ZipInfo | None) -> _Entry:
    """Returns size, checksum, and whether the file is executable."""
    return None if info is None else (info.file_size, info.CRC, bool(info.external_attr >> 22 & 1))
