"""The command line of a Grampus that keeps unused data for `SOAK_KEEP_S` seconds instead of days.
These periods have no settings."""

import os
import sys
from functools import partial
from importlib import import_module

from grampus.cli.main import main

#: Seconds between two rounds of deleting.
ROUND_S = 10


def replace(name: str, **values: object) -> None:
    module = import_module(f"grampus.{name}")
    for constant, value in values.items():
        assert hasattr(module, constant), f"{name} has no {constant}"
        setattr(module, constant, value)


def shorten_for_server(keep_s: int) -> None:
    from grampus.consensus.raft.log_retention import LogRetention

    replace("scheduler.retention", INTERVAL_S=ROUND_S, MIN_BLOB_AGE_S=keep_s)
    replace("server.task_logs.async_store", FIRST_CHECK_S=keep_s, CHECK_INTERVAL_S=keep_s)
    short_log = partial(LogRetention, entries=1000, segment_bytes=2 << 20)
    replace("consensus.raft.replica", LogRetention=short_log)


def shorten_for_worker(keep_s: int) -> None:
    replace("worker.staging.blob_cleanup", INTERVAL_S=ROUND_S, MAX_UNUSED_S=keep_s)


if __name__ == "__main__":
    shorten = shorten_for_server if sys.argv[1] == "server" else shorten_for_worker
    shorten(int(os.environ["SOAK_KEEP_S"]))
    main()
