"""Dates an attempt's inputs, so that Make and similar tools rebuild exactly what is outdated.

A file's own date can hide a change: an old version may be run again, or the last run may have
written its outputs after the deployment. So a writer notes in its versions which inputs it has
seen, and an input that differs from its note must look newer than all the files of that version.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from typing import NamedTuple

from grampus.datasets.entries import Entry, parent_of
from grampus.system.own_changes import deployed_time_after
from grampus.worker.datasets.versions import Opened

#: So many notes fit into REPLACED_FILE.
_MAX_NOTES = 200_000
#: A time that is further ahead doesn't come from another worker's clock, so it is ignored.
_MAX_SKEW_NS = 3600 * 10**9
_STEP_NS = 1_000


class InputTimes(NamedTuple):
    #: The deployed paths that don't keep their usual time.
    deployed: dict[str, int]
    #: The same for the entries of each dataset that the attempt reads.
    read: dict[str, dict[bytes, int]]
    #: For each dataset that it writes, the next `WorkerNotes.inputs`.
    notes: dict[str, dict[str, str]]


class _Note(NamedTuple):
    #: Short hashes of the input's workflow or dataset, and of its content.
    source: str
    content: str
    #: 0 if it had its usual time.
    time_ns: int


class _Outputs(NamedTuple):
    notes: dict[str, _Note]
    newest_ns: int
    #: Partitions have no notes, so any input may have changed.
    is_partitioned: bool


def plan_times(
    workflow: str,
    deployed: Mapping[str, object],
    date_of: Callable[[str], int],
    read: Mapping[str, Opened],
    written: Mapping[str, Opened],
    now_ns: int,
) -> InputTimes:
    """`deployed` has a value for each path of the bundle that changes with its content."""
    outputs = {name: _outputs_of(each, now_ns) for name, each in (written or read).items()}
    times, seen = InputTimes({}, {}, {}), dict[str, _Note]()
    source = _short("workflow", workflow)
    for path, value in deployed.items():
        key, content, time = _short(path), _short(value), date_of(path)
        for each in outputs.values():
            note = each.notes.get(key)
            if note is not None and note.content == content:
                time = max(time, note.time_ns)
            elif (note is not None or written) and each.newest_ns >= time:
                time = deployed_time_after(each.newest_ns)
        if time != date_of(path):
            times.deployed[path] = time
        seen[key] = _Note(source, content, times.deployed.get(path, 0))
    if not written:
        return times
    for name, opened in read.items():
        times.read[name] = dict(_date_read(name, opened, list(outputs.values()), seen))
    sources = {source, *map(_short, read)}
    for name, each in outputs.items():
        others = {
            key: x for key, x in each.notes.items() if x.source not in sources and key not in seen
        }
        notes = islice((seen | others).items(), _MAX_NOTES)
        times.notes[name] = {key: " ".join(map(str, note)) for key, note in notes}
    return times


def _date_read(
    dataset: str, opened: Opened, outputs: Sequence[_Outputs], seen: dict[str, _Note]
) -> Iterator[tuple[bytes, int]]:
    """Yields the paths whose own time would hide a change, and adds all to `seen`. That happens if
    the dataset went back, or if the next date wrote it while the last one was still building."""
    source, moved = _short(dataset), 0
    entries = sorted(_with_contents(opened), key=lambda pair: pair[0].mtime_ns)
    # These two notes have the times of the newest file and the newest folder.
    files, folders = _short("dataset", dataset), _short("folders", dataset)
    seen[files] = _Note(source, "", 0)
    for entry, _ in entries:
        seen[folders if entry.kind == "folder" else files] = _Note(source, "", entry.mtime_ns)
    for entry, content in entries:
        key, time = _short(dataset, entry.path), entry.mtime_ns
        for each in outputs:
            note, last_file, last_folder = map(each.notes.get, (key, files, folders))
            went_back = last_folder is not None and seen[folders].time_ns < last_folder.time_ns
            # Otherwise a new file with an old time, as from an archive, is meant to have it.
            is_new = went_back or (last_file is not None and entry.mtime_ns > last_file.time_ns)
            if note is not None and note.content == content:
                time = max(time, note.time_ns or time)
            elif (
                note is not None or is_new or each.is_partitioned
            ) and entry.mtime_ns <= each.newest_ns:
                moved += 1  # They stay in their order.
                time = max(time, each.newest_ns + moved * _STEP_NS)
        seen[key] = _Note(source, content, 0 if time == entry.mtime_ns else time)
        if time != entry.mtime_ns:
            yield entry.path, time


def _with_contents(opened: Opened) -> Iterator[tuple[Entry, str]]:
    """Folders are inputs too: a rule depends on one to notice that a file is gone."""
    if opened.index is None:
        return
    entries = [entry for entry in opened.index.entries.values() if not entry.is_replaced_list]
    children = defaultdict[bytes, list[bytes]](list)
    for entry in entries:
        children[parent_of(entry.path)].append(entry.path)
    for entry in (opened.index.top, *entries):
        if entry.kind == "folder":
            yield entry, _short(entry.mtime_ns, children[entry.path])
        else:
            yield entry, _short(entry.digests.hex(), entry.target)


def _outputs_of(opened: Opened, now_ns: int) -> _Outputs:
    notes, limit = {}, now_ns + _MAX_SKEW_NS
    for key, text in opened.deployed.notes.inputs.items():
        with suppress(ValueError):  # Anybody can upload notes.
            source, content, time = text.split(" ")
            if 0 <= int(time) <= limit:
                notes[key] = _Note(source, content, int(time))
    index = opened.index
    entries = () if index is None else (index.top, *index.entries.values())
    times = (x.mtime_ns for x in entries if x.mtime_ns <= limit and not x.is_replaced_list)
    return _Outputs(notes, max(times, default=0), opened.is_partitioned)


def _short(*values: object) -> str:
    return sha256(ascii(values).encode()).hexdigest()[:12]
