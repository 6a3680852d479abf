"""Joins the files that the members of a gang have kept. In a clash, the lowest rank wins."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol

UNMATCHED = "no file in the task's folder matches"
_NAMES_SHOWN = 5
_SHORTENED = re.compile(r" and [\d,]+ more$")


class Entry(Protocol):
    """What the index of a zip archive says about a file."""

    file_size: int
    CRC: int


class JoinedFiles(NamedTuple):
    #: The member that provides each path.
    owners: dict[str, str]
    #: By member, its files whose paths are taken by something else.
    hidden: dict[str, list[str]]

    def warnings(self, run: str) -> list[str]:
        if not self.hidden:
            return []
        paths = sorted({path for each in self.hidden.values() for path in each})
        members = list(self.hidden)
        return [
            f"the gang's members kept different versions of {_name(paths)}, so the files of"
            f" {_name(members)} don't fit into one folder. Put the rank in such file names, or get"
            f" one member's files with: grampus run files {run} {members[0]} --to DIR"
        ]


def join_files(indexes: Mapping[str, Mapping[str, Entry]]) -> JoinedFiles:
    """`indexes` has each member's files by path, in the order of the ranks."""
    owners: dict[str, str] = {}
    hidden: dict[str, list[str]] = {}
    folders: set[str] = set()
    for member, index in indexes.items():
        for path, entry in index.items():
            if path in owners:
                winner = indexes[owners[path]][path]
                if (winner.file_size, winner.CRC) != (entry.file_size, entry.CRC):
                    hidden.setdefault(member, []).append(path)
            elif path in folders or any(owners.get(x, member) != member for x in _parents(path)):
                hidden.setdefault(member, []).append(path)
            else:
                owners[path] = member
        folders.update(each for path in index if path in owners for each in _parents(path))
    return JoinedFiles(owners, hidden)


def unmatched_by_all(left_out: Sequence[str]) -> list[str]:
    """Takes each member's `KeptFiles.left_out`. Returns a line for the patterns that no member has
    matched, if there are any. A shortened list may hide any pattern."""
    ending, lists = f": {UNMATCHED}", []
    for text in left_out:
        line = next((line for line in text.splitlines() if line.endswith(ending)), "")
        lists.append(line.removesuffix(ending))
    complete = [each.split(", ") for each in lists if not _SHORTENED.search(each)] or [lists[:1]]
    shared = ", ".join(name for name in complete[0] if all(name in each for each in complete))
    return [shared + ending] if shared else []


def _parents(path: str) -> Iterator[str]:
    while path := path.rpartition("/")[0]:
        yield path


def _name(names: list[str]) -> str:
    others = len(names) - _NAMES_SHOWN
    shown = ", ".join(name[-60:] for name in names[:_NAMES_SHOWN])
    return f"{shown} and {others:,} more" if others > 0 else shown
