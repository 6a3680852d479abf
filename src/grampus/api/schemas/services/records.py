"""Bodies of the routes for the requests that a service has recorded."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Time


class RecordAnswer(Answer):
    id: str
    time: Time
    version: str = Field(description="The model that has answered, such as `delay@3`, or empty.")
    revision: int = Field(description="0 if no replica has answered.")
    status: int
    duration_ms: float
    path: str
    rows: int = Field(description="How many rows it has in the dataset.")
    input: str = Field(description="Its inputs as JSON, or else its body. A cut one ends with `…`.")
    output: str = Field(description="The same for its response.")
    note: str = Field(description="Why values are missing, or empty.")


class DifferenceAnswer(Answer):
    """A recorded request that two versions answer differently. Long values are cut."""

    id: str
    input: str
    live_model: str = Field(examples=["churn@1"])
    live_output: str
    revision: int = Field(description="The revision that was tried.")
    model: str = Field(examples=["churn@2"])
    output: str


class RecordList(Answer):
    items: list[RecordAnswer] = Field(description="The newest first.")
    sample: float = Field(description="The share of requests that is being recorded, from 0 to 1.")
    stored: int = Field(description="How many requests are stored.")
    size: int = Field(description="Their size in bytes.")
    dropped: int = Field(description="How many sampled requests couldn't be stored.")
    differences: list[DifferenceAnswer] = Field(description="Examples from the last preflight.")


class OutputPoint(Answer):
    start: Time
    end: Time
    value: float


class OutputSeries(Answer):
    output: str = Field(examples=["mean of output", "share of output_label = spam"])
    version: str
    points: list[OutputPoint]


class OutputSeriesList(Answer):
    items: list[OutputSeries]
