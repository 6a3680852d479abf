"""Turns errors of files and disks into a StorageFailed with advice for the user.

After a failed write the process has to end, because an incomplete write is only repaired at the
next start.
"""

from __future__ import annotations

import errno

from grampus.errors import FolderError, GrampusError

#: Advice for the user, by error number.
ADVICE = {
    errno.ENOSPC: "free some space, then start again",
    errno.EDQUOT: "raise the quota or free some space, then start again",
    errno.EFBIG: "raise the limit on file size, then start again",
    errno.EROFS: "mount the file system for writing, then start again",
    errno.EIO: "the device reports an error: check it before starting again",
    errno.EACCES: "give this user access to it, then start again",
}
#: What to do about damaged data. A node that knows its situation replaces this with its own advice.
AFTER_DAMAGE = (
    "keep this folder. If the other servers have a leader, run `grampus cluster replace NAME` and"
    " join again with a new folder, otherwise restore a backup with `grampus cluster restore`"
)


class StorageFailed(GrampusError):
    """A file of this node cannot be read or written. The process stops."""

    exit_code = 4


class Damaged(StorageFailed):
    """Durable data of this node is damaged or missing, so starting again won't help."""

    def __init__(self, message: str, path: object = "") -> None:
        super().__init__(message)
        #: The damaged file, if it is known.
        self.path = str(path)


class FolderDamaged(Damaged, FolderError):
    """The data folder has lost its identity, its keys or its log."""


def without_advice(error: BaseException) -> str:
    return str(error).removesuffix(f"; {AFTER_DAMAGE}")


def storage_failed(doing: str, path: object, error: OSError) -> StorageFailed:
    """Returns the error for an OSError. `doing` is the verb of the message, as "write"."""
    advice = ADVICE.get(error.errno or 0, "start again when that is repaired")
    return StorageFailed(f"cannot {doing} {path}: {error.strerror or error}; {advice}")
