"""Says what a run that you start by hand, without `--tick`, has to do with the workflow's dates.

`apply` knows neither time zones nor which params you gave. So the server that takes the request
works that out, and adds one of these marks to the run's `request`.
"""

from __future__ import annotations

import re

_TICK = re.compile(r"\{[{%].*\btick\b", re.DOTALL)
#: You gave the day as a param, so the run may change that day's partitions.
GIVEN_DAY = "+given-day"
#: Runs from 0.7 and earlier may have this one.
_OTHER_DATA = "+other-data"


def uses_tick(text: str) -> bool:
    return _TICK.search(text) is not None


def without_mark(request: str) -> str:
    """A request that is repeated later may get another mark, and is still the same request."""
    return request.removesuffix(GIVEN_DAY).removesuffix(_OTHER_DATA)


def describe_missing_tick(workflow: str, partition: str, tick: str) -> str:
    return (
        f"a run without a date can't change {partition}, because {workflow} has written that for a"
        f" date. To correct that date: grampus run start {workflow} --tick {tick}. To try the"
        " workflow without changing any data, add --trial"
    )
