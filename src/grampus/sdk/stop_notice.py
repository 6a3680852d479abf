"""Tells a running task that it has been asked to end."""

from __future__ import annotations

import os
from contextlib import suppress


def should_stop() -> bool:
    """Returns True once the task has been asked to stop, so that it can save its work and return.

        for step in range(first, steps):
            train(step)
            if grampus.should_stop():
                return save(step)

    A `preemptible` task has its notice period to do so. Its result is ignored, and it restarts
    later. The call only checks whether the file `$GRAMPUS_STOP` exists, so it is cheap enough for
    every training step. Outside a task, it returns False.
    """
    if not os.path.exists(os.environ.get("GRAMPUS_STOP", "")):
        return False
    # This tells MLflow's relay that the runs that have ended so far weren't cut short.
    with suppress(KeyError, OSError):
        os.mkdir(os.environ["GRAMPUS_MLFLOW_STOP_SEEN"])
    return True
