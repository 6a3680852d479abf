"""Bodies of the routes that show data at a glance."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from grampus.api.schemas.base import Answer, Time


class DatasetTrouble(Answer):
    """If you may not see the writer, you only get the state."""

    state: Literal["rejected", "failed", "late", "missing", "outdated", "updating"] = Field(
        description="`rejected` means that the failed run is atomic, and has left a draft."
        " `updating` means that dates are running or waiting."
    )
    writer: str = Field(description="A workflow, or the schedule whose dates are counted.")
    run: str = Field(description="The run that has failed or is late, if there is one.")
    reason: str = Field(description="Why it is late.")
    dates: int = Field(description="How many dates are missing, outdated or updating.")


class DatasetGap(Answer):
    first: str = Field(examples=["2026-03-01"])
    last: str
    command: str = Field(description="The backfill that loads it, or empty if you can see none.")
    backfill: tuple[str, str, str] | None = Field(
        description="The schedule of that backfill, and its first and last run date."
    )


class DatasetGaps(Answer):
    """The dates that a partitioned dataset is missing."""

    unit: Literal["hour", "day", "month"]
    missing: int = Field(description="How many of those it lacks; at most 10,000.")
    newest: list[DatasetGap] = Field(description="Up to ten gaps, the newest first.")


class LatestDatasetVersion(Answer):
    version: int
    at: Time
    size: int
    files: int


class DatasetGraphNode(Answer):
    kind: Literal["dataset", "model", "service"]
    name: str
    sources: list[int] = Field(
        description="The positions of up to 500 nodes that it is made from. They can form cycles."
    )
    state: (
        Literal["rejected", "failed", "late", "missing", "outdated", "updating", "current", "empty"]
        | None
    ) = Field(
        description="Only datasets have one. It follows from their writers, so see `gaps` too."
        " `empty` means that nothing has written it yet."
    )
    latest: LatestDatasetVersion | None
    writers: list[str] = Field(description="The published workflows that write it.")
    troubles: list[DatasetTrouble] = Field(description="The worst first.")
    gaps: DatasetGaps | None = Field(description="Null if no date is missing.")


class DatasetGraph(Answer):
    nodes: list[DatasetGraphNode] = Field(description="The ones that you may see.")


class PartitionLoader(Answer):
    """The schedule that writes the partitions. Its ticks are in its own time zone."""

    schedule: str
    tz: str
    partition: str = Field(description="One that it has written, or empty.")
    tick: str | None = Field(description="The tick that wrote that partition.")
    last: str | None = Field(description="The newest tick whose run has ended.")


class PartitionStrip(Answer):
    sizes: dict[str, int] = Field(description="The bytes of each partition, by name.")
    outdated: list[str] = Field(description="The partitions that an outdated date has written.")
    missing: list[str] = Field(description="The hours, days or months that it lacks, in order.")
    loader: PartitionLoader | None = Field(description="Null if it is unclear, or hidden from you.")
