"""A ledger that keeps its commands, each with a checksum of what it has caused."""

import hashlib

import msgspec

from grampus.ledger.commands import Refusal
from grampus.ledger.ledger import Ledger

#: Later commands may delete a wrong row, so the tables are also compared along the way.
TABLES_EVERY = 125


class Entry(msgspec.Struct, frozen=True):
    command: bytes
    is_accepted: bool
    #: Checksums of the answer with the events, and of the tables.
    result: str
    tables: str


class RecordingLedger:
    def __init__(self):
        self.ledger, self.entries = Ledger(None), []

    def apply(self, command):
        index = len(self.entries) + 1
        (answer,), events = self.ledger.apply(index, 1, [command])
        named_events = [(type(event).__name__, event) for event in events]
        result = hashlib.sha256(msgspec.json.encode((answer, named_events))).hexdigest()
        tables = "" if index % TABLES_EVERY else self.ledger.checksum()
        self.entries.append(Entry(command, not isinstance(answer, Refusal), result, tables))
        return answer

    def close(self):
        self.ledger.close()
