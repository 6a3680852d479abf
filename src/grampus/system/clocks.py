"""The functions that read the date or time.

Their result is stale once Grampus keeps it: in a published graph, in a module that forks share, or
in the cache. All three use this table. `time.monotonic` and its kind only measure durations.
"""

from __future__ import annotations

import datetime
import time
from collections.abc import Sequence
from types import BuiltinFunctionType, CodeType, FunctionType, MethodType

#: The methods of date classes that read the clock. Some libraries also take them as strings.
CLOCK_WORDS = frozenset(("now", "today", "utcnow"))
#: These take such a string, as in `numpy.datetime64("now")`.
PARSERS = frozenset(("Timestamp", "Period", "to_datetime", "datetime64"))
#: Each clock by its import path, with the position of the argument that replaces the current time.
CLOCKS: dict[str, int | None] = {
    "time.time": None,
    "time.time_ns": None,
    "time.clock_gettime": None,
    "time.clock_gettime_ns": None,
    "time.localtime": 0,
    "time.gmtime": 0,
    "time.ctime": 0,
    "time.asctime": 0,
    "time.strftime": 1,
    "datetime.date.today": None,
    **{f"datetime.datetime.{name}": None for name in CLOCK_WORDS},
    **{f"pandas.Timestamp.{name}": None for name in CLOCK_WORDS},
    **{f"pendulum.{name}": None for name in ("now", "today", "yesterday", "tomorrow")},
    "arrow.now": None,
    "arrow.utcnow": None,
    "arrow.get": 0,
    "email.utils.formatdate": 0,
    "email.utils.localtime": 0,
}
_TIME_FUNCTIONS = {
    function: f"time.{name}" for name, function in vars(time).items() if f"time.{name}" in CLOCKS
}


def clock_of(function: object) -> str:
    """Returns the key in `CLOCKS` for a function, however it was imported or inherited, or ""."""
    if isinstance(function, FunctionType):
        path = f"{str(function.__module__).partition('.')[0]}.{function.__qualname__}"
        return path if path in CLOCKS else ""
    if not isinstance(function, BuiltinFunctionType | MethodType):
        return ""
    owner, name = function.__self__, getattr(function, "__name__", "")
    if name in CLOCK_WORDS and isinstance(owner, type) and issubclass(owner, datetime.date):
        return f"datetime.datetime.{name}"
    return _TIME_FUNCTIONS.get(function, "") if owner is time else ""


def reads_clock(path: str, arguments: Sequence[object]) -> bool:
    """Returns True for `time.gmtime()`, but not for `time.gmtime(0)` or a path that is no clock."""
    if path not in CLOCKS:
        return False
    position = CLOCKS[path]
    return position is None or len(arguments) <= position or arguments[position] is None


def named_clock(code: CodeType) -> str:
    """Returns the clock function that this code names, functions defined within it excluded; or
    ""."""
    if not CLOCK_WORDS.isdisjoint(code.co_names):
        import dis  # Imported late, because few modules name a clock.

        for step in dis.get_instructions(code):
            if step.opname in ("LOAD_ATTR", "LOAD_METHOD") and step.argval in CLOCK_WORDS:
                return str(step.argval)
    if PARSERS.isdisjoint(code.co_names):
        return ""
    return next(
        (text for text in code.co_consts if isinstance(text, str) and text in CLOCK_WORDS), ""
    )
