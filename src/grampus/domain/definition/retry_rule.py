"""Decides whether `retry` covers a failure, for the ledger and for `local()`.

Released apply versions use this rule, so its results must not change.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import NamedTuple

from grampus.domain.run import OUTPUT_NOT_KEPT, SECRET_IN_RESULT
from grampus.domain.workflow import Retry

#: Another attempt would fail in the same way.
FINAL = (SECRET_IN_RESULT, OUTPUT_NOT_KEPT)
_DELAY = re.compile("delay:([0-9]{1,15})")


class Failure(NamedTuple):
    #: The exit code, or the negative number of a signal.
    exit: int | None
    #: The names of the exception's class and its bases.
    exception: Collection[str] = ()
    is_timeout: bool = False


def covers(retry: Retry, failure: Failure, final: Collection[str] = FINAL) -> bool:
    """`on_exit` and `on_exception` restrict retries. A timeout can always be retried, and an
    exception in `final` never."""
    if failure.is_timeout:
        return True
    if any(name in failure.exception for name in final):
        return False
    if retry.on_exit is None and retry.on_exception is None:
        return True
    if retry.on_exit is not None and failure.exit is not None:
        code = failure.exit if failure.exit >= 0 else 128 - failure.exit
        if code in retry.on_exit:
            return True
    return retry.on_exception is not None and any(
        name in retry.on_exception or name.rpartition(".")[2] in retry.on_exception
        for name in failure.exception
    )


def delay_name(delay_ms: int) -> str:
    """An attempt asks for a delay by adding this to the names of its exception."""
    return f"delay:{delay_ms}"


def asked_delay(retry: Retry, exception: Collection[str]) -> int:
    """Returns the ms of a `delay_name`, up to `max_delay`, or 0."""
    delays = (int(found[1]) for name in exception if (found := _DELAY.fullmatch(name)))
    return min(next(delays, 0), max(retry.delay, retry.max_delay))
