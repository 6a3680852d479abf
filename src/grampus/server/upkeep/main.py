"""The process that takes a backup or scrubs a server's files, at low priority."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from grampus.server.upkeep.jobs import Job, Notice, Tell

#: The lowest priority, 19, would let busy tasks keep a read of the ledger open for hours.
NICENESS = 10


def do_job(job: Job, tell: Tell) -> None:
    from grampus.errors import GrampusError
    from grampus.server.upkeep.backups.rotation import rotate
    from grampus.server.upkeep.jobs import Failed, Scrub, TakeBackup
    from grampus.storage.pace import Pace

    pace = Pace()
    try:
        if isinstance(job, Scrub):
            from grampus.server.upkeep.scrub_pass import scrub

            scrub(job, tell, pace.rest)
            return
        if isinstance(job, TakeBackup):
            from grampus.server.upkeep.backups.writer import take_backup

            take_backup(job, tell, pace)
        tell(rotate(job.shelf, pace.rest))
    except (GrampusError, OSError) as error:
        tell(Failed(str(error)[:1000]))


def main() -> None:
    # The imports come later, because they are work too.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    os.nice(NICENESS)
    import msgspec
    import psutil

    from grampus.server.upkeep.jobs import Job

    with suppress(OSError, psutil.Error):
        psutil.Process().ionice(psutil.IOPRIO_CLASS_BE, 7)

    def receive() -> bytes:
        return sys.stdin.buffer.readline() or os._exit(1)  # The server is gone.

    def tell(notice: Notice) -> None:
        with suppress(BrokenPipeError):
            sys.stdout.buffer.write(msgspec.json.encode(notice) + b"\n")
            sys.stdout.buffer.flush()
        receive()

    do_job(msgspec.json.decode(receive(), type=Job), tell)


if __name__ == "__main__":
    main()
