"""Opens the read-only connections to the ledger that a node needs in addition to the writing one.

One process owns the data folder, and one thread at a time writes the ledger. Each reader has a
connection of its own and sees only complete commits.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import NamedTuple

from grampus.ledger.keys.reader_pool import KeyReaders
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.storage.sqlite import Database


class LedgerConnections(NamedTuple):
    """Read-only connections of one node to its ledger."""

    #: For requests. With threads of their own, they can't hold up the leader's queries.
    api_readers: RunReaders
    #: For the server's own work.
    run_readers: RunReaders
    #: For short queries on the event loop.
    loop_reader: Database
    #: For the scheduler only, which reads its state on a thread when leadership begins.
    leader_reader: Database
    key_readers: KeyReaders

    @classmethod
    def open(cls, path: Path, stack: contextlib.AsyncExitStack) -> LedgerConnections:
        """Opens connections to the existing ledger file `path`. `stack` closes them."""
        api_readers = RunReaders(path)
        stack.callback(api_readers.close)
        run_readers = RunReaders(path)
        stack.callback(run_readers.close)
        loop_reader = Database.open(path, readonly=True)
        stack.callback(loop_reader.close)
        leader_reader = Database.open(path, readonly=True)
        stack.callback(leader_reader.close)
        key_readers = KeyReaders(path)
        stack.callback(key_readers.close)
        return cls(api_readers, run_readers, loop_reader, leader_reader, key_readers)
