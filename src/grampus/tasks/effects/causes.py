"""Finds the line of the user's code that has caused an effect, by walking up the stack."""

from __future__ import annotations

import re
import sys
from _thread import get_ident
from collections.abc import Iterator
from itertools import takewhile
from types import FrameType
from typing import NamedTuple

from grampus.system.clocks import has_year
from grampus.tasks.effects.compiled_calls import TRANSPARENT
from grampus.tasks.effects.kinds import Kind
from grampus.tasks.effects.own_files import OwnFiles
from grampus.tasks.effects.policy import Counts

#: These only pass on a call of the user's.
_WATCHING = (
    "grampus.tasks.effects.",
    "grampus.tasks.dynamic.effects",
    "grampus.sdk.tracing.observing.",
    "grampus.sdk.tracing.frozen_values.watching",
)
_PASSING = ("grampus.sdk.dynamic.current", "contextlib", "platform", "multiprocessing.context")
#: It builds the models of params, whose default factories can be built-in functions.
_PARAMS = "grampus.sdk.dynamic.params"
#: These only read code, or data that is installed with it. `weakref` cleans up after other code.
_UNRELATED = frozenset((
    "importlib", "_frozen_importlib", "linecache", "inspect", "zoneinfo", "pytz", "tzlocal",
    "mimetypes", "gettext", "sysconfig", "weakref",
))  # fmt: skip
_UNRELATED_FUNCTIONS = ("__del__", "_get_default_tempdir")
_LOGS = ("logging", "loguru", "structlog")
#: These read the clock and the process's ID for their output. Their files and sockets do count.
LOGGERS = frozenset((*_LOGS, "rich", "tqdm", "ipykernel"))
_BOOKKEEPING = (Kind.CLOCK, Kind.TIMER, Kind.PROCESS, Kind.MACHINE)
#: What libraries do in threads of their own, and the modules in which their caller waits for that.
_DELEGATED = (Kind.DATABASE, Kind.NETWORK, Kind.PROGRAM, Kind.READ)
_THREADING = ("threading", "concurrent.futures")
#: These look at files without telling their caller what they found.
_PATH_FUNCTIONS = ("realpath", "resolve", "mkdir", "makedirs")
#: Variables only change the output or the speed of these. `shutil` reads the terminal's size.
_TUNED = LOGGERS | TRANSPARENT | {"shutil"}
_LOOKUPS = frozenset(("environ", "environb", "getenv", "getenvb"))
#: A lookup in `os.environ` passes through these modules.
_MAPPING = ("os", "collections.abc", "_collections_abc")


class Cause(NamedTuple):
    frame: FrameType
    #: The least that a rule must count for this effect to be reported.
    distance: Counts
    #: True if it only happened while a path was resolved or created.
    is_incidental: bool = False


def find_cause(own: OwnFiles, kind: Kind, includes_grampus: bool, thread: int) -> Cause | None:
    """Returns None if the effect that is happening now isn't the user's, whose code has started in
    `thread`."""
    distance, is_incidental = Counts.DIRECT, False
    for frame in _callers(kind, thread):
        module = _module_of(frame)
        package = module.partition(".")[0]
        if module.startswith(_WATCHING) or module in _PASSING:
            pass
        elif kind is Kind.RANDOM and _is_seeding_numpy(frame):
            return None
        elif package == "grampus" and module != _PARAMS:
            if not includes_grampus or ".dynamic." in module:
                return None
            distance = Counts.ALWAYS
        elif module == _PARAMS or own.is_frame(frame):
            return Cause(frame, distance, is_incidental)
        elif _is_exempt(frame, package, kind):
            return None
        else:
            distance = max(distance, Counts.YES)
            is_incidental |= kind is Kind.LOOKUP and frame.f_code.co_name in _PATH_FUNCTIONS
    return None


def _callers(kind: Kind, thread: int) -> Iterator[FrameType]:
    """Yields this thread's frames, and then those of `thread` if that has handed it work, as in
    `pool.map(requests.get, urls)`."""
    yield from _stack(sys._getframe(1))
    if kind in _DELEGATED and thread != get_ident():
        modules = [_module_of(each) for each in _stack(sys._getframe(1))]
        if any(each.startswith("grampus.") and not each.startswith(_WATCHING) for each in modules):
            return
        waiting = list(_stack(sys._current_frames().get(thread)))
        if any(_module_of(each).startswith(_THREADING) for each in waiting):
            yield from waiting


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _is_exempt(frame: FrameType, package: str, kind: Kind) -> bool:
    function = frame.f_code.co_name
    if package in _UNRELATED or function in _UNRELATED_FUNCTIONS:
        return True
    if kind is Kind.CLOCK and function in ("parse", "from_format"):
        # Parsers of dates always read the clock, but only use it for what the text leaves out.
        return any(has_year(each) for each in frame.f_locals.values() if type(each) is str)
    if kind is Kind.MACHINE and package in TRANSPARENT:  # They choose a number of threads.
        return True
    if kind is Kind.RANDOM and package in LOGGERS:  # For the names of locks and links.
        return True
    is_loop = package == "asyncio" and function != "time"
    return kind in _BOOKKEEPING and (package in LOGGERS or is_loop)


def _is_seeding_numpy(frame: FrameType) -> bool:
    """NumPy's `RandomState(42)` draws a random seed before it applies the given one."""
    if "RandomState" not in frame.f_code.co_names:
        return False
    import linecache

    line = linecache.getline(frame.f_code.co_filename, frame.f_lineno)
    return re.search(r"RandomState\((?!\)|None)", line) is not None


def is_in_logger(own: OwnFiles) -> bool:
    """Returns True if the user's code is waiting for a logger, which may open its file."""
    frames = takewhile(lambda frame: not own.is_frame(frame), _stack(sys._getframe(1)))
    return any(_module_of(frame).partition(".")[0] in _LOGS for frame in frames)


def is_variable_used(own: OwnFiles, is_set: bool) -> bool:
    """Libraries look for many optional settings, so only those that they find count."""
    frame = sys._getframe(1)
    while (module := _module_of(frame)) in _MAPPING or module.startswith(_WATCHING):
        if frame.f_code.co_name == "setdefault" or frame.f_back is None:
            return False
        frame = frame.f_back
    # Compiled code has no frames, so its lookups seem to come from its caller.
    is_direct = own.is_frame(frame) and not _LOOKUPS.isdisjoint(frame.f_code.co_names)
    return is_direct or (is_set and module.partition(".")[0] not in _TUNED)


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))
