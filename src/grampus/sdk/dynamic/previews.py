"""Describes a call for people: its line and its arguments."""

from __future__ import annotations

import os
import reprlib
import sys
from datetime import date, timedelta
from enum import Enum
from numbers import Number
from pathlib import PurePath
from types import FrameType

from grampus.domain.flow.calls import MAX_TEXT
from grampus.domain.secrets.url_passwords import hide_passwords
from grampus.sdk.dynamic.current import Given
from grampus.sdk.dynamic.futures import Future
from grampus.sdk.dynamic.large_results import Stored
from grampus.tasks.failure import as_utf8

_MAX_PREVIEW, _MAX_SEARCHED = 80, 2_000


def calling_line() -> str:
    """Returns the innermost line of the user's code, such as `tune.py:14`."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if package not in ("grampus", "asyncio", "contextlib", "concurrent", "threading"):
            line = f"{os.path.basename(frame.f_code.co_filename)}:{frame.f_lineno}"
            return as_utf8(line)[-MAX_TEXT:]
        if frame.f_code.co_name == "run_forever":
            break  # An asyncio task, such as a bare `sleep()`, has no frame of the user.
        frame = frame.f_back
    return ""


class _Abbreviation(reprlib.Repr):
    def repr_str(self, x: str, level: int) -> str:
        # Once a URL is cut, its password can't be recognized.
        return super().repr_str(hide_passwords(x[:_MAX_SEARCHED]), level)

    def repr_int(self, x: int, level: int) -> str:
        return repr(x) if x.bit_length() < 128 else "<int>"

    def repr1(self, x: object, level: int) -> str:
        if type(x) in (str, int, list, tuple, dict, set, frozenset):
            return super().repr1(x, level)
        if x is None or isinstance(
            x, Number | date | timedelta | Enum | PurePath | Future | Stored
        ):
            return str(x)
        return f"<{type(x).__name__}>"  # The `repr` of a data frame is slow and long.


def preview_of(given: Given) -> str:
    (args, kwargs), shorten = given, _Abbreviation()
    shorten.maxlevel = 2
    parts = [*map(shorten.repr, args), *(f"{key}={shorten.repr(kwargs[key])}" for key in kwargs)]
    text = as_utf8(", ".join(parts))
    return text if len(text) <= _MAX_PREVIEW else text[: _MAX_PREVIEW - 1] + "…"
