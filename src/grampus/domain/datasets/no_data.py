"""The terms of the rule that no data isn't missing data.

A partition is *empty* if it doesn't exist because its writer was skipped, or had nothing to write.
"""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.reason_codes import ReasonCode


def describe_no_data(partitions: Sequence[str]) -> str:
    others = f" and {len(partitions) - 1:,} more" if partitions[1:] else ""
    return ReasonCode.NO_DATA.text(
        f"{partitions[0]}{others}, because its writer was skipped or wrote nothing"
    )


def empty_key(key: str) -> str:
    """Returns the key in `Selectors` for those selectors of a read that name empty partitions."""
    return f"{key}/empty"
