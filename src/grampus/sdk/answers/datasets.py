"""Defines the answers about datasets, their versions and their files."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class DatasetTask(Struct, frozen=True, kw_only=True):
    """A task that got a dataset at the time `at`. `task` is "" if it used the client."""

    run: str
    workflow: str
    task: str
    at: datetime


class DatasetVersion(Struct, frozen=True, kw_only=True):
    """A version of a dataset. As a string, it reads like `shop@41`.

    `size`, `files`: the total size of its files in bytes, and their number.
    `added`: how many of its bytes were new.
    `run`, `workflow`, `task`: the task that wrote it. Empty if none did, or you may not see it.
    `author`: who put it, if no task wrote it.
    `restored`: the version whose content it brought back, or 0.
    `trial`: the run that it is private to, or "". With `is_draft`, that is an atomic run.
    `tick`: the date of the run that wrote it, or None.
    `before`: the version before that run or put, or 0.
    `is_undone`: whether the dataset has gone back to before it.
    `readers`: the last 20 tasks that read it, the newest first.
    `depth`: how many levels its partitions have, or None if it isn't partitioned.
    `partitions`: how many it has.
    """

    name: str
    version: int
    at: datetime
    size: int
    files: int
    added: int = 0
    run: str = ""
    workflow: str = ""
    task: str = ""
    author: str = ""
    restored: int = 0
    trial: str = ""
    readers: tuple[DatasetTask, ...] = ()
    is_draft: bool = False
    tick: datetime | None = None
    before: int = 0
    is_undone: bool = False
    depth: int | None = None
    partitions: int = 0

    def __str__(self) -> str:
        return f"{self.name}@{self.version}"


class DatasetGap(Struct, frozen=True, kw_only=True):
    """Missing dates in a row. `command` is the backfill that loads them, or "" if there is none."""

    first: str
    last: str
    command: str = ""


class DatasetGaps(Struct, frozen=True, kw_only=True):
    """The dates that a partitioned dataset is missing.

    `missing`: how many there are of its `unit`, which is "hour", "day" or "month".
    `newest`: up to ten gaps, the newest first.
    """

    unit: str
    missing: int
    newest: tuple[DatasetGap, ...] = ()


class DatasetInfo(Struct, frozen=True, kw_only=True):
    """A dataset.

    `count`: how many versions are kept.
    `writer`: the task that is writing it now, or None.
    `versions`: the newest first, at most 500. Only `Datasets.show` fills them in.
    `gaps`: its missing dates, or None.
    """

    name: str
    latest: DatasetVersion
    count: int
    writer: DatasetTask | None = None
    versions: tuple[DatasetVersion, ...] = ()
    gaps: DatasetGaps | None = None


class DatasetFile(Struct, frozen=True, kw_only=True):
    """A file of a version. If `kind` is "link", it points to `target`."""

    path: str
    kind: str = "file"
    size: int = 0
    target: str = ""


class DatasetPartition(Struct, frozen=True, kw_only=True):
    """A partition, such as `day=2027-01-05`. The name "" stands for the files outside all of them.

    `path`: its folder, which may escape more characters than `name`.
    `version`, `at`: the version that last wrote it, and when.
    """

    name: str
    path: str
    size: int
    files: int
    version: int
    at: datetime


class UndoneDate(Struct, frozen=True, kw_only=True):
    """A date whose writes are no longer part of a dataset."""

    schedule: str
    tick: datetime


class UndoneRun(Struct, frozen=True, kw_only=True):
    """A run whose writes going back has undone.

    `run`, `workflow`: "" if you may not see the workflow.
    `remaining`: the datasets that keep some of what it wrote.
    """

    run: str
    workflow: str
    remaining: tuple[str, ...] = ()


class DatasetReversal(Struct, frozen=True, kw_only=True):
    """A dataset that goes from the version `latest` back `to` another. 0 means no files."""

    name: str
    latest: int
    to: int


class DatasetUndo(Struct, frozen=True, kw_only=True):
    """What taking back a run's datasets has undone.

    `undone_runs`: that run, and those that have written the same datasets since.
    `undone_uploads`: the uploaded versions that are undone too, such as `stock@3`.
    `undone`: the first 1,000 of the `undone_count` dates that are now outdated.
    """

    run: str
    datasets: tuple[DatasetReversal, ...]
    undone_runs: tuple[UndoneRun, ...] = ()
    undone_uploads: tuple[str, ...] = ()
    undone: tuple[UndoneDate, ...] = ()
    undone_count: int = 0


class FileCounts(Struct, frozen=True, kw_only=True):
    """How many files or partitions differ from the version before."""

    added: int = 0
    changed: int = 0
    removed: int = 0


class DatasetPut(Struct, frozen=True, kw_only=True):
    """The version that has what you put.

    `created`: False if the latest version had this content already.
    `trial`: the trial whose private copy got it, or "".
    `files`: what a folder has changed; None for the first version, and when you go back.
    `partitions`: takes the place of `files` in a partitioned dataset.
    `undone`: after going back, the first 1,000 of the `undone_count` dates that are now outdated.
    `warning`: says if older versions have expired early to make room.
    `undone_runs`: the runs whose writes going back has undone.
    `undone_uploads`: the uploaded versions that are undone too, such as `stock@3`.
    `to_repair`: if readers are outdated, the workflows to repair, with their dependents.
    """

    name: str
    version: int
    created: bool
    trial: str = ""
    files: FileCounts | None = None
    undone: tuple[UndoneDate, ...] = ()
    undone_count: int = 0
    warning: str = ""
    undone_runs: tuple[UndoneRun, ...] = ()
    undone_uploads: tuple[str, ...] = ()
    partitions: FileCounts | None = None
    to_repair: tuple[str, ...] = ()


class DatasetUse(Struct, frozen=True, kw_only=True):
    """A version that a task of a run was given.

    `task`: "" if some task has read it with the client, or put the next version.
    `version`: 0 if a writer began with an empty folder.
    `trial`: the trial that `version` is private to, or "".
    `wrote`: the version that the task added, or None. In a trial, it is private. 0 is a draft.
    `is_draft`: whether `version` is an atomic run's draft.
    `partitions`: the first 10 of the `partition_count` names and patterns that the task gave.
    """

    task: str
    name: str
    version: int
    trial: str = ""
    writes: bool = False
    wrote: int | None = None
    is_draft: bool = False
    partitions: tuple[str, ...] = ()
    partition_count: int = 0
