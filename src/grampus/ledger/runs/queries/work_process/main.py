"""The program of a work process. It answers requests on its stdin, a socket, until that closes."""

from __future__ import annotations

import gc
import os
import pickle
import resource
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import count
from pathlib import Path

from grampus.errors import GrampusError, Lagging, Refused
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.overview.outcomes import OutcomeCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.work_process.frames import RELEASE, Kind, dumps, receive, send
from grampus.storage.sqlite import Database
from grampus.system.garbage_collector import STARTING_THRESHOLD

MAX_MEMORY_BYTES = 4 << 30
_REPLACED = (
    "another release of Grampus was installed while this server was running, so it can't handle"
    " large requests: restart it"
)
_NICENESS = 5
#: With more objects than this, the process forgets the definitions that it has decoded.
_MAX_KEPT_OBJECTS = 3_000_000


def main() -> None:
    with suppress(ValueError):  # The server has a lower limit already.
        resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
    with suppress(OSError):  # If memory runs out, the kernel ends this process, not the server.
        Path("/proc/self/oom_score_adj").write_text("1000")
    gc.set_threshold(STARTING_THRESHOLD)
    graphs = GraphCache()
    with suppress(ConnectionError):
        while sys.argv[2] != RELEASE:
            receive()
            send(Kind.ERROR, pickle.dumps(Lagging(_REPLACED)))  # Clients then ask another server.
        for number in count():
            send(*_answer(Path(sys.argv[1]), graphs, *pickle.loads(receive())))
            if number == 0:  # Only now, because this request has had to wait for the imports.
                _lower_priority()
            if sys.getallocatedblocks() > _MAX_KEPT_OBJECTS:
                graphs.clear()
                gc.collect()


def _lower_priority() -> None:
    os.nice(_NICENESS)
    # Where Linux shares the processors between sessions, `nice` only counts within our own.
    with suppress(OSError):
        Path("/proc/self/autogroup").write_text(str(_NICENESS))


def _answer(
    ledger: Path, graphs: GraphCache, function: Callable[..., bytes], arguments: tuple[object, ...]
) -> tuple[Kind, bytes]:
    try:
        with closing(Database.open(ledger, readonly=True)) as database:
            queries = RunQueries(database, graphs, OutcomeCache())
            return Kind.RESULT, function(queries, *arguments)
    except GrampusError as error:
        return Kind.ERROR, dumps(error)
    except MemoryError:
        graphs.clear()
        text = (
            f"the response needs over {MAX_MEMORY_BYTES >> 30} GiB of memory: ask for fewer items"
        )
    return Kind.ERROR, dumps(Refused(text))


if __name__ == "__main__":
    main()
