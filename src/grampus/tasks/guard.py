"""Tells code that a task calls whether it may refuse what earlier releases allowed."""

import os


def is_guarded() -> bool:
    """Returns `Invocation.is_guarded` of the task that runs this process, and True elsewhere.

    A variable is the only way to learn it, because shell tasks and replicas have no spec."""
    return os.environ.get("GRAMPUS_GUARDED") != "false"
