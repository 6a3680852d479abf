"""A plugin of pytest that writes the entries that each ledger applies to the file $LEDGER_LOGS."""

import os
from pathlib import Path

import msgspec
import pytest

from grampus.ledger.ledger import Ledger

#: A property test creates hundreds of ledgers.
_LOGS_PER_TEST = 25
#: The name of a test and the entries of one of its ledgers.
_logs = []
_init, _apply = Ledger.__init__, Ledger.apply


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    first = len(_logs)

    def init(ledger, *args, **options):
        _init(ledger, *args, **options)
        ledger.entries = []
        if ledger.applied_index == 0 and len(_logs) - first < _LOGS_PER_TEST:
            _logs.append((item.nodeid, ledger.entries))

    Ledger.__init__ = init


@pytest.hookimpl(tryfirst=True)
def pytest_configure():
    def apply(ledger, index, term, commands):
        result = _apply(ledger, index, term, commands)
        getattr(ledger, "entries", []).append(list(commands))
        return result

    Ledger.apply = apply


def pytest_unconfigure():
    Path(os.environ["LEDGER_LOGS"]).write_bytes(msgspec.msgpack.encode(_logs))
