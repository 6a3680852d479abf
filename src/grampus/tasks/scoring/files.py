"""Finds the files to score, and determines the path of the result of each."""

from __future__ import annotations

import fnmatch
import glob
import os
import re
import socket
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from typing import NamedTuple

from grampus.tasks.failure import TaskFailure
from grampus.tasks.scoring.results import FOLDER, record_path
from grampus.tasks.scoring.table_formats import DELTA_LOG, find_tables

PARQUET = (".parquet", ".pq")
#: Text files of rows, which may also be compressed.
TEXT = (".csv", ".tsv", ".txt")
#: The modules that read and write compressed files, by suffix.
COMPRESSIONS = {".gz": "gzip", ".bz2": "bz2", ".xz": "lzma"}
COMPRESSED = tuple(COMPRESSIONS)
#: Other tables. Models can be updated with them, but they cannot be scored.
ARROW = (".arrow", ".feather")
FILES_AS_ROWS = (
    "To score each file as a row, use a model that takes a file, and a pattern that matches no"
    " tables, such as 'photos/*.jpg'"
)
_UNREAD_TABLE = re.compile(
    r"\.((csv|tsv|parquet)\.(br|gz|lz4|snappy|zip|zst)|arrow|avro|feather|jsonl|ndjson|orc)\Z", re.I
)
_MAGIC = re.compile(r"[*?\[]")


class DataFile(NamedTuple):
    """A file to score, as it was when it was found."""

    path: str
    #: Path of the result, relative to the folder of all results.
    result: str
    size: int
    #: Time of its last change, in ns.
    changed: int

    @property
    def is_parquet(self) -> bool:
        return self.path.lower().endswith(PARQUET)


def find_files(
    patterns: Sequence[str],
    target: str,
    note: Callable[[str], object] = lambda _: None,
    takes_files: Callable[[], bool] = lambda: False,
) -> list[DataFile]:
    """Returns the files that match, sorted by path. A folder stands for all tables in it.

    The results have the paths of the files, without the folders that all patterns share. `target`
    is the folder of the results: files in it are not scored. Raises TaskFailure if a pattern
    matches nothing or only the results of other runs, if all files are in `target`, if one is not a
    table, or if a file with rows would be left out. `note` gets a message about files that are left
    out and may contain rows.

    If there is no table and the model `takes_files`, it returns the other files."""
    target = os.path.abspath(target)
    if (others := _other_files(patterns, target)) and takes_files():
        root = os.path.commonpath([_root(pattern) for pattern in patterns])
        return [_read(path, os.path.relpath(path, root)) for path in others]
    found: dict[str, None] = {}
    left_out: set[str] = set()
    for pattern in patterns:
        matches = []
        for path, is_data in _matching(os.path.abspath(os.path.expanduser(pattern))):
            if is_data:
                matches.append(path)
            elif DELTA_LOG not in path.split(os.sep) and (
                is_table(path) or not os.path.basename(path).startswith("_")
            ):
                left_out.add(path)
        if not matches and left_out:
            advice = "" if any(map(is_table, left_out)) else f". {FILES_AS_ROWS}"
            raise TaskFailure(f"no table matches {pattern}: {_left_out(left_out)}{advice}")
        if not matches:
            raise TaskFailure(
                f"no file matches {pattern} on the machine {socket.gethostname()}: the files have"
                " to be on a disk that all workers share, at the same path"
            )
        results = _find_results(pattern, matches)
        inputs = [path for path in matches if path not in results]
        if folder := min({*results.values()} - {target}, default=""):
            advice = f"To score those, name their folder, such as {folder}"
            # A pattern such as `scored/*/*.csv` may mean them, and surely does if they are all.
            may_mean_them = _MAGIC.search(pattern) and "**" not in pattern
            if inputs and may_mean_them:
                note(f"left out the results of earlier scoring that {pattern} matches. {advice}")
            elif not (inputs or may_mean_them):
                raise TaskFailure(f"{pattern} has only results of earlier scoring. {advice}")
        found.update(dict.fromkeys(inputs or matches))
    others = [path for path in sorted(found) if not path.startswith(target + os.sep)]
    if not others:
        raise TaskFailure(
            f"the results need a folder of their own: all files to score are in {target}"
        )
    root = os.path.commonpath([_root(pattern) for pattern in patterns])
    others = _without_removed(others, root, target)
    files = [_read(path, os.path.relpath(path, root)) for path in others]
    if unknown := [file.path for file in files if not is_table(file.path)]:
        raise TaskFailure(
            f"{unknown[0]} is neither Parquet nor CSV ({', '.join((*PARQUET, *TEXT))}, and"
            f" {', '.join(COMPRESSED)} after the latter). {FILES_AS_ROWS}"
        )
    if left_out := {path for path in left_out - set(found) if not path.startswith(target + os.sep)}:
        if unread := _unread_tables(left_out, found):
            raise TaskFailure(
                f"{unread[0]} has rows in a format that can't be scored: convert it to Parquet or"
                " CSV, or leave it out with a pattern such as 'flights/*.csv'"
            )
        note(_left_out(left_out))
    return files


def _find_results(pattern: str, paths: Iterable[str]) -> dict[str, str]:
    """Returns the matches that scoring has written into a folder below the one that the pattern
    names, each with that folder."""
    root = _root(pattern)

    @cache
    def list_targets(folder: str) -> tuple[str, ...]:
        if len(folder) <= len(root):
            return ()
        above = list_targets(os.path.dirname(folder))
        return (*above, folder) if os.path.isdir(os.path.join(folder, FOLDER)) else above

    return {
        path: folder
        for path in paths
        for folder in list_targets(os.path.dirname(path))
        if os.path.exists(record_path(folder, os.path.relpath(path, folder)))
    }


def _unread_tables(left_out: Iterable[str], scored: Iterable[str]) -> list[str]:
    """Returns the tables in other formats, except those like `a.csv.zip` beside `a.csv`."""

    def stem(path: str) -> tuple[str, str]:
        return os.path.dirname(path), os.path.basename(path).partition(".")[0]

    stems = {*map(stem, scored)}
    others = (path for path in left_out if _UNREAD_TABLE.search(path) and not is_table(path))
    return sorted(path for path in others if stem(path) not in stems)


def _other_files(patterns: Sequence[str], target: str) -> list[str]:
    """Returns the sorted matches if each pattern has some, and none of them is a table."""
    found: set[str] = set()
    for pattern in patterns:
        has_match = False
        for path, _ in _matching(os.path.abspath(os.path.expanduser(pattern))):
            if path.startswith(target + os.sep):
                continue
            if is_table(path):
                if _find_results(pattern, [path]):
                    continue
                return []
            # Cameras write names such as _DSC0001.jpg, so an underscore hides nothing here.
            found.add(path)
            has_match = True
        if not has_match:
            return []
    return sorted(found)


def _without_removed(paths: Sequence[str], root: str, target: str) -> list[str]:
    """Returns the files that are not in a Delta table, or are in its newest version. Raises
    TaskFailure if there are none, or if `target` has the result of another one."""
    tables = find_tables(paths)
    removed = {path: table.folder for path, table in tables.items() if path not in table.files}
    for path, table in removed.items():
        if len(removed) == len(paths):
            raise TaskFailure(f"the Delta table {table} has none of these files any more")
        stem, suffix = os.path.splitext(os.path.join(target, os.path.relpath(path, root)))
        if any(map(os.path.exists, (stem + suffix, f"{stem}-00001{suffix}"))):
            raise TaskFailure(
                f"{target} has results for rows that the Delta table {table} has since deleted or"
                " rewritten: score into a new folder"
            )
    if removed:
        # This is no warning, because the table has deleted their rows.
        print(f"files left out because their Delta table does not have them: {len(removed)}")
    return [path for path in paths if path not in removed]


def is_visible(pattern: str) -> bool:
    """Returns True if this account may see every file that the pattern can match: its folder exists
    and can be listed. Returns False too if the folder itself is a pattern."""
    pattern = os.path.abspath(os.path.expanduser(pattern))
    folder = os.path.dirname(pattern)
    if glob.has_magic(folder) or not _may_list(folder):
        return False
    for match in glob.iglob(pattern):
        if not os.path.isdir(match):
            if not os.path.exists(match):
                return False  # It is a link whose target is missing or not accessible.
        elif not _may_list(match) or not all(
            _may_list(os.path.join(base, name))
            for base, folders, _ in os.walk(match)
            for name in folders
        ):
            return False
    return True


def _may_list(folder: str) -> bool:
    return os.path.isdir(folder) and os.access(folder, os.R_OK | os.X_OK)


def is_table(path: str) -> bool:
    """Returns True if the name is that of a table that can be scored."""
    name = path.lower()
    stem, suffix = os.path.splitext(name)
    return name.endswith((*PARQUET, *TEXT)) or (suffix in COMPRESSED and stem.endswith(TEXT))


def has_answers(path: str) -> bool:
    """Returns True if the name is that of a table from which a model can learn."""
    return is_table(path) or path.lower().endswith(ARROW)


def _matching(pattern: str) -> Iterable[tuple[str, bool]]:
    """Yields the files that match or are in a folder that does, and whether to score each."""
    root = _root(pattern)
    named = [part for part in pattern[len(root) :].split(os.sep) if part.startswith("_")]

    def is_data(path: str) -> bool:
        # Spark, Hive and pyarrow keep what is no data under such names; glob itself skips those
        # with a dot. A partition such as `_day=1` is data.
        return all(
            not name.startswith("_") or "=" in name or any(fnmatch.fnmatch(name, n) for n in named)
            for name in path[len(root) :].split(os.sep)
        )

    for path in glob.iglob(pattern, recursive=True):
        if not os.path.isdir(path):
            yield path, path == pattern or is_data(path)
        elif not pattern.endswith("**"):  # `**` also matches each file by itself.
            for name in glob.iglob(os.path.join(glob.escape(path), "**"), recursive=True):
                if os.path.isfile(name):
                    yield name, is_table(name) and is_data(name)


def _left_out(paths: set[str]) -> str:
    first = min(paths)
    more = f" and {len(paths) - 1} more" if len(paths) > 1 else ""
    why = (
        "names that begin with _ are scored only if you name them"
        if is_table(first)
        else "its name is not that of a Parquet or CSV file"
    )
    return f"left out {first} ({why}){more}"


def _root(pattern: str) -> str:
    """Returns the deepest folder that contains all matches."""
    pattern = os.path.abspath(os.path.expanduser(pattern))
    magic = _MAGIC.search(pattern)
    if magic is None:
        return pattern if os.path.isdir(pattern) else os.path.dirname(pattern)
    return os.path.dirname(pattern[: magic.start()] + "x")


def _read(path: str, result: str) -> DataFile:
    try:
        status = os.stat(path)
    except OSError as error:
        raise TaskFailure(f"{path} cannot be read: {error.strerror}") from None
    return DataFile(path, result, status.st_size, status.st_mtime_ns)


def check_unchanged(file: DataFile) -> None:
    """Raises TaskFailure if the file isn't as it was when it was found."""
    if _read(file.path, file.result) != file:
        raise TaskFailure(f"{file.path} has changed while it was scored: start again")
