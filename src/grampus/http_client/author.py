"""Names who changes something through this process, for stories and histories. A cluster that has
users ignores it."""

from __future__ import annotations

import getpass
import os
from collections.abc import Mapping
from contextvars import ContextVar
from urllib.parse import quote

from grampus.system.portable import IS_WINDOWS

#: Header with the run whose task sends a request, and its value for all other senders.
RUN_HEADER, NO_RUN = "Grampus-Run", "none"
#: Header with the name of that task.
TASK_HEADER = "Grampus-Task"
#: Headers that are added to each request of the present context. With them, a notebook server sends
#: the ticket of its visitor through clients that all visitors share.
MORE_HEADERS: ContextVar[Mapping[str, str]] = ContextVar("more_headers")


def author() -> str:
    """Returns the run if this process is a task, else the user of this process."""
    if run := os.environ.get("GRAMPUS_RUN"):
        return f"run {run}"
    try:
        return getpass.getuser()
    except (ImportError, KeyError, OSError):  # The user has no entry in the user database.
        return "user" if IS_WINDOWS else f"user {os.getuid()}"


def author_header() -> dict[str, str]:
    """Returns the header with the author of a request."""
    return {"Grampus-Author": quote(author(), safe="", errors="replace")}


def run_header() -> dict[str, str]:
    """Returns the headers by which a server tells the requests of tasks from those of users."""
    run = quote(os.environ.get("GRAMPUS_RUN") or NO_RUN, errors="replace")
    headers = {RUN_HEADER: run, **MORE_HEADERS.get({})}
    if run != NO_RUN and (task := os.environ.get("GRAMPUS_TASK")):
        headers[TASK_HEADER] = quote(task, errors="replace")
    return headers
