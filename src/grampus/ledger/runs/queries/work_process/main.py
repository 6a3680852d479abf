"""The program of a work process. It answers requests on its stdin, a socket, until that closes."""

from __future__ import annotations

import os
import pickle
import resource
import socket
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from grampus.errors import GrampusError, Refused
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.overview.outcomes import OutcomeCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work_process.frames import HEADER, Kind
from grampus.storage.sqlite import Database

MAX_MEMORY_BYTES = 4 << 30
_NICENESS = 5


def main() -> None:
    with suppress(ValueError):  # The server has a lower limit already.
        resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
    with suppress(OSError):  # If memory runs out, the kernel ends this process, not the server.
        Path("/proc/self/oom_score_adj").write_text("1000")
    niceness = _NICENESS
    with (
        suppress(ConnectionError),
        socket.socket(fileno=0) as server,
        server.makefile("rb") as file,
    ):
        while header := file.read(HEADER.size):
            _, size = HEADER.unpack(header)
            kind, answer = _answer(Path(sys.argv[1]), *pickle.loads(file.read(size)))
            server.sendall(HEADER.pack(kind, len(answer)))
            server.sendall(answer)
            del answer
            # Only now, because the first request has to wait for the imports already.
            os.nice(niceness)
            niceness = 0


def _answer(
    ledger: Path, function: Callable[..., bytes], arguments: tuple[object, ...]
) -> tuple[Kind, bytes]:
    """Keeps nothing for the next request, so that each has all of the memory."""
    try:
        with closing(Database.open(ledger, readonly=True)) as database:
            queries = RunQueries(database, GraphCache(), OutcomeCache())
            return Kind.RESULT, function(queries, *arguments)
    except GrampusError as error:
        return Kind.ERROR, pickle.dumps(error)
    except MemoryError:
        text = (
            f"the response needs over {MAX_MEMORY_BYTES >> 30} GiB of memory: ask for fewer items"
        )
    return Kind.ERROR, pickle.dumps(Refused(text))


if __name__ == "__main__":
    main()
