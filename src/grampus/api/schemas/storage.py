"""Bodies of the routes for the cluster's bucket."""

from __future__ import annotations

from pydantic import Field

from grampus.api.schemas.base import Answer, Request


class StorageRequest(Request):
    url: str = Field(
        max_length=400,
        description="A bucket with an optional prefix: `s3://`, `gs://`, `az://` or `file://`.",
        examples=["s3://my-bucket/grampus"],
    )


class StorageAnswer(Answer):
    """Where the cluster keeps large results, files and models."""

    state: str = Field(description="`embedded`, `bucket`, or `leaving` while data moves back.")
    url: str | None
    objects: int = Field(description="Number of objects in use.")
    size: int = Field(description="Their total size in bytes.")
    pending: int = Field(description="Number of blobs that still have to move.")
    retired: int = Field(description="Number of unused objects that are waiting to be deleted.")
    problems: dict[str, str] = Field(description="Why servers can't use the bucket, by server.")
    endpoint: str | None = Field(description="Where the responding server sends its requests.")
    credentials: str | None = Field(description="The kind of credential that this server uses.")
    direct_reads: bool = Field(description="Whether workers read from the bucket themselves.")
    direct_writes: bool = Field(description="Whether workers write to the bucket themselves.")
    indirect_reason: str | None = Field(description="Why they don't do both.")
    advice: str | None = Field(description="What to change in the bucket's settings.")
    worker_problems: dict[str, str] = Field(
        description="Why workers use the servers instead of the bucket, by worker."
    )


class BucketSnapshotAnswer(Answer):
    """A snapshot in the bucket."""

    url: str = Field(description="What to pass to `grampus cluster restore`.")
    size: int = Field(description="In bytes.")
    missing: int = Field(description="Number of blobs that neither a server nor the bucket has.")
