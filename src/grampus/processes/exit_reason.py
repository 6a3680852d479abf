"""Selects the error that a process shows to its user when several components have failed."""

from __future__ import annotations

from grampus.consensus.interfaces import Stopped
from grampus.consensus.members import NotMember, explain_refusal
from grampus.errors import GrampusError, first_error
from grampus.storage.sqlite.errors import ADVICE, storage_failed


def exit_error(group: BaseExceptionGroup[Exception]) -> Exception:
    """Returns the first error of the group, or its cause if the error is only a consequence."""
    error = first_error(group)
    if isinstance(error, Stopped) and isinstance(error.__cause__, GrampusError):
        error = error.__cause__
    if isinstance(error, NotMember):
        return NotMember(explain_refusal(str(error)))
    if isinstance(error, OSError) and error.errno in ADVICE:
        return storage_failed("use", error.filename or "a file of this node", error)
    assert isinstance(error, Exception)
    return error
