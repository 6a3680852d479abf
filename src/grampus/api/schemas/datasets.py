"""Bodies of the routes for datasets."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Request, RunIdText, Time
from grampus.api.schemas.dataset_overview import DatasetGaps
from grampus.domain.datasets.partition_names import MAX_DEPTH, MAX_NAME_BYTES, MAX_PARTITIONS
from grampus.domain.datasets.partitions import MAX_STAGED_AT_ONCE
from grampus.domain.datasets.versions import MAX_BLOBS, MAX_BYTES, MAX_FILES
from grampus.domain.run import INLINE_LIMIT

PartHash = Annotated[str, Field(pattern="^[0-9a-f]{64}$")]
PartitionPath = Annotated[str, Field(max_length=3 * MAX_NAME_BYTES)]


class DatasetTask(Answer):
    """A task that was given a dataset."""

    run: RunIdText
    workflow: str
    task: str = Field(description="Empty if some task of the run has read it through the API.")
    at: Time


class DatasetVersionAnswer(Answer):
    name: str = Field(examples=["shop"])
    version: int
    trial: str = Field(description="The run that this version is private to; empty if it's real.")
    is_draft: bool = Field(description="True if that is an atomic run, which hasn't published it.")
    at: Time
    size: int = Field(description="Total size of its files, in bytes.")
    files: int
    added: int = Field(description="How many of its bytes were new.")
    run: str = Field(description="The run that wrote it; empty if none did, or you may not see it.")
    workflow: str
    task: str
    author: str = Field(description="Who put it; empty if a task wrote it.")
    restored: int = Field(description="The version whose content it brought back, or 0.")
    tick: str | None = Field(description="The date of the run that wrote it, in its time zone.")
    before: int = Field(description="The version before that run or put, or 0.")
    is_undone: bool = Field(description="True if the dataset has gone back to before it.")
    depth: int | None = Field(description="The levels of its partitions; null if it has none.")
    partitions: int = Field(description="How many partitions it has.")
    readers: list[DatasetTask] = Field(
        description="The last 20 tasks that read it, the newest first. Empty in a list of datasets."
    )


class DatasetAnswer(Answer):
    name: str = Field(examples=["shop"])
    latest: DatasetVersionAnswer
    count: int = Field(description="How many versions are kept.")
    writer: DatasetTask | None = Field(description="The task that is writing it now.")
    gaps: DatasetGaps | None = Field(description="Null if no date is missing, and for trials.")


class DatasetList(Answer):
    items: list[DatasetAnswer]


class DatasetDetails(DatasetAnswer):
    versions: list[DatasetVersionAnswer] = Field(description="The newest first; at most 500.")


class StoredDatasetVersion(DatasetVersionAnswer):
    hash: PartHash = Field(description="SHA-256 of the root of its index.")
    root: str | None = Field(description="That root in Base64; null if it is the part `hash`.")


class DatasetFile(Answer):
    path: str = Field(examples=["shop.duckdb"])
    kind: Literal["file", "link"]
    size: int
    target: str = Field(description="What a link points to.")


class DatasetFileList(Answer):
    items: list[DatasetFile] = Field(description="By path.")
    next: str | None = Field(
        default=None, description="The `cursor` for the rest, if they span too many partitions."
    )


class DatasetUseAnswer(Answer):
    """A version that a task of the run was given."""

    task: str = Field(description="Empty if some task has used the API.")
    name: str
    version: int = Field(description="0 if a writer began with an empty folder.")
    trial: str = Field(description="The trial that `version` is private to; empty if it's real.")
    writes: bool
    wrote: int | None = Field(
        description="The version that the task added; private in a trial, and 0 for a draft."
    )
    is_draft: bool = Field(description="True if `version` is an atomic run's draft.")
    partitions: list[str] = Field(description="The first 10 names and patterns that the task gave.")
    partition_count: int = Field(description="How many it gave; 0 for the whole dataset.")


class AddDatasetVersionRequest(Request):
    hash: PartHash = Field(description="SHA-256 of the root of the index.")
    root: str | None = Field(
        None,
        max_length=(INLINE_LIMIT + 2) // 3 * 4,
        description="That root in Base64; null if you have uploaded it as the part `hash`.",
    )
    size: int = Field(ge=0, le=MAX_BYTES, description="Must agree with the index.")
    files: int = Field(ge=0, le=MAX_FILES, description="Must agree with the index.")
    added: int = Field(0, ge=0, le=MAX_BYTES, description="How many bytes are new.")


class UndoneDateAnswer(Answer):
    schedule: str
    tick: str = Field(description="In the schedule's time zone.")


class FileCounts(Answer):
    added: int = 0
    changed: int = 0
    removed: int = 0


class UndoneRunAnswer(Answer):
    run: str = Field(description="Empty if you may not see its workflow.")
    workflow: str
    remaining: list[str] = Field(description="The datasets that keep some of what it wrote.")


class UndoneWork(Answer):
    undone: list[UndoneDateAnswer] = Field(
        default=[], description="After going back: the first 1,000 undone dates."
    )
    undone_count: int = Field(default=0, description="How many such dates there are.")
    undone_runs: list[UndoneRunAnswer] = Field(
        default=[], description="The runs whose writes going back has undone."
    )
    undone_uploads: list[str] = Field(
        default=[], description="The uploaded versions that it has undone, such as `stock@3`."
    )


class DatasetReversal(Answer):
    name: str
    latest: int = Field(description="The version that was the latest.")
    to: int = Field(description="The version whose content it gets, or 0 if it becomes empty.")


class DatasetUndoRequest(Request):
    dry_run: bool = Field(default=False, description="Only say what this would undo.")


class DatasetUndo(UndoneWork):
    run: str
    datasets: list[DatasetReversal]


class AddedDatasetVersion(UndoneWork):
    name: str
    version: int
    created: bool = Field(description="False if the latest version had this content already.")
    trial: str = Field(description="The trial whose task has sent the request, or empty.")
    files: FileCounts | None = Field(
        default=None, description="What an upload has changed, if known."
    )
    warning: str = Field(default="", description="Says if older versions have expired early.")
    to_repair: list[str] = Field(
        default=[],
        description="If readers of its partitions are outdated: the workflows whose outdated dates"
        " you have to repair, with their dependents.",
    )


class DatasetParts(Request):
    hashes: list[PartHash] = Field(max_length=MAX_BLOBS)


class MissingDatasetParts(Answer):
    missing: list[PartHash]
    format: int = Field(description="The newest stored format that all connected nodes can read.")


class DatasetPartition(Answer):
    name: str = Field(description="Empty for the files outside all partitions.", examples=["day=5"])
    path: str = Field(description="Its folder, which may escape more characters.")
    size: int
    files: int
    version: int = Field(description="The version that last wrote it.")
    at: Time
    hash: PartHash = Field(description="The part that is the root of its index.")


class DatasetPartitionList(Answer):
    items: list[DatasetPartition] = Field(description="By name.")


class UploadedPartition(Request):
    path: PartitionPath = Field(description="Empty for the files outside all partitions.")
    hash: PartHash = Field(description="The part that is the root of its index.")
    size: int = Field(ge=0, le=MAX_BYTES, description="Must agree with the index.")
    files: int = Field(ge=0, le=MAX_FILES, description="Must agree with the index.")


class StagePartitionsRequest(Request):
    stored: list[UploadedPartition] = Field(default=[], max_length=MAX_STAGED_AT_ONCE)
    deleted: list[PartitionPath] = Field(default=[], max_length=MAX_STAGED_AT_ONCE)


class PutPartitionsRequest(Request):
    count: int = Field(ge=0, le=2 * MAX_PARTITIONS + 1, description="How many you have staged.")
    depth: int = Field(ge=0, le=MAX_DEPTH, description="How many levels their names have.")
    added: int = Field(0, ge=0, lt=2**53, description="How many bytes are new.")
    base: int = Field(0, ge=0, lt=2**53, description="The version that has to be the latest, or 0.")
    converts: bool = Field(False, description="They replace `base`, which isn't partitioned.")
