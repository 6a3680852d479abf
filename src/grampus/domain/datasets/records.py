"""The dataset in which a service keeps a sample of its requests."""

from __future__ import annotations

#: No other dataset has a dot in its name, so users can't write this one.
SUFFIX = ".records"
#: The only file that its readers get.
RECORDS_FILE = "records.parquet"
#: Where a gateway leaves them, in the data folder of its server.
SPOOL_FOLDER = "records"
MIN_KEEP_MS, MIN_SIZE, MAX_SIZE = 60_000, 10**7, 2 << 30
#: A blob over 1 MiB would go to the bucket, which keeps deleted objects for weeks.
SEGMENT_BYTES = (1 << 20) - 16
#: A longer request or response is left out, so that every record fits into a segment.
MAX_BODY_BYTES = 480 << 10


def records_of(service: str) -> str:
    return service + SUFFIX


def is_records(dataset: str) -> bool:
    return dataset.endswith(SUFFIX)


def owner_of(dataset: str) -> str:
    """Returns the name that counts for roles and reservations: for records, their service."""
    return dataset.removesuffix(SUFFIX)


def describe_no_records(dataset: str) -> str:
    return (
        f"there is no dataset {dataset}. To record requests, add `record: true` to the service"
        f" {owner_of(dataset)}"
    )
