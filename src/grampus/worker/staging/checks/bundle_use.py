"""Decides whether an attempt needs a check of the unpacked bundle, besides that of its own copy."""

from __future__ import annotations

from grampus.domain.workflow import Python
from grampus.protocol import Invocation
from grampus.tasks.launch import TaskFailure, plan
from grampus.worker.staging.checks.sharing import EVER, Since


def since_for_bundle(invocation: Invocation, since: Since) -> Since:
    """Returns which checks of the bundle count. A large one isn't read for an attempt that only
    uses its copy: if that is made from a damaged bundle, it fails its own check."""
    return since if _uses_bundle(invocation) else since._replace(large_bundle=EVER.large_bundle)


def _uses_bundle(invocation: Invocation) -> bool:
    try:
        made = plan(invocation.spec)
    except TaskFailure:
        return False  # The attempt will fail with this error.
    may_fork = isinstance(made.task.action, Python) and not (made.is_shared or made.shares_run)
    # Environments are built from the bundle, and the cache and datasets read deployed files there.
    return bool(may_fork or made.task.requires or invocation.cache or invocation.datasets)
