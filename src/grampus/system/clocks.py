"""The functions that read the date or time.

Their result is stale once Grampus keeps it: in a published graph, in a module that forks share, or
in the cache. All three use this table. `time.monotonic` and its kind only measure durations.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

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
#: These take today's date for a text that has none, such as "06:00".
_COMPLETING = ("dateutil.parser.parse", "pendulum.parse", "pandas.Timestamp", "pandas.to_datetime")
#: For shell, SQL and other languages.
_CLOCK = (
    r"\b(?:(?:utc)?now|today|getdate|curdate|get_current_time\w*|Sys\.(?:Date|time))\("
    r"|\b(?:date|datetime|Timestamp)\.(?:now|utcnow|today)\b|\btime\.strftime\b"
    r"|\b(?:time|time_ns|localtime|gmtime|ctime|asctime|systime|unixepoch|new Date)\(\)"
    r"|(?<![\w.])(?:(?:date|datetime|julianday)\(\s*\)|strftime\(\s*(['\"])[^'\"]*\1\s*\))"
    r"|\b(?:(?:clock|statement|transaction|utc|unix)_timestamp|curtime|sysdatetime)\(\)"
    r"|\b(?:st_|get)[mca]time|['\"](?:now|today|yesterday)\\?['\"]"
    r"|\b(?:current_(?:date|time|timestamp)|localtimestamp|sysdate|EPOCH(?:SECONDS|REALTIME))\b"
    r"|(?<= )-(?:[mca]time|[mca]min|newer\w*|nt|ot)\b|\bls(?: -\w+)* -\w*t|%\([^)]*\)(?-i:T)"
)


def reads_clock(path: str, arguments: Sequence[object]) -> bool:
    """Returns True for `time.gmtime()`, but not for `time.gmtime(0)` or a path that is no clock."""
    if path in _COMPLETING:
        text = arguments[0] if arguments else None
        return isinstance(text, str) and text != "NaT" and not has_year(text)
    if path not in CLOCKS:
        return False
    position = CLOCKS[path]
    return position is None or len(arguments) <= position or arguments[position] is None


def has_year(text: str) -> bool:
    return re.search(r"\d{4}|\d+[-/.]\w+[-/.]\d+", text) is not None


def mentioned_clock(text: str) -> str:
    """Returns the first words that suggest a use of the time or of a file's timestamp, or ""."""
    found = re.search(_CLOCK, text, re.IGNORECASE)
    return "" if found is None else found[0] + (")" if found[0].endswith("(") else "")
