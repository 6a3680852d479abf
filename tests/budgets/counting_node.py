"""Runs `grampus`, and on a signal, writes what its process holds and has done to a file."""

import gc
import json
import signal
import sys
from pathlib import Path

import apsw

from grampus.cli.main import main

#: Each is a kind and a text, in order, since the last report.
events = []


def on_statement(event):
    kind = "page check" if "verify_checksum" in event["sql"] else "statement"
    events.append((kind, event["sql"]))


def write_report(*_):
    taken = json.dumps(events)
    events.clear()
    gc.collect()
    blocks = sys.getallocatedblocks()
    modules = [name for name in list(sys.modules) if name.startswith("grampus.")]
    draft = report.with_suffix(".new")
    draft.write_text(
        json.dumps({"modules": modules, "blocks": blocks, "events": json.loads(taken)})
    )
    draft.rename(report)


if __name__ == "__main__":
    report = Path(sys.argv.pop(1))
    apsw.connection_hooks.append(lambda new: new.trace_v2(apsw.SQLITE_TRACE_STMT, on_statement))
    signal.signal(signal.SIGRTMIN, write_report)
    main()
