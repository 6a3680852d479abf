"""Starts three servers and three workers on machines of their own, with the workload on them."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.acceptance.lan import machines
from tests.receivers import WebReceiver
from tests.soak.cluster.faults import SERVERS, WORKERS, Faults
from tests.soak.cluster.workload import Workload


@contextmanager
def busy_cluster(
    folder: Path, server: Callable[[str], list[str]] | None = None
) -> Iterator[Faults]:
    """`server` returns the command that runs the server of a name in place of `grampus`."""
    with (
        machines(folder, SERVERS, WORKERS) as ground,
        closing(WebReceiver(host=ground.lan.host)) as web,
    ):
        if server is not None:
            ground.program = server
        ground.grow()
        faults = Faults(Workload(ground, web))
        faults.start_workers(WORKERS)
        faults.work.begin()
        yield faults


def skip_unless_root(reason: object) -> None:
    """`make test-release` runs the soaks as root, and would count a skipped one as passed."""
    if os.geteuid() == 0:
        sys.exit(f"FAILED: {reason}")
    print(f"skipped: {reason}")
