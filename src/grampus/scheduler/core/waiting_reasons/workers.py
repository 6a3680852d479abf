"""Explains why the workers of a group start no attempts. It also contains texts for all
explanations."""

from __future__ import annotations

from grampus.ledger.runs.reason_codes import Reason
from grampus.ledger.runs.run_status import TaskStatus
from grampus.ledger.runs.story import listed, span
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.scheduler import Scheduler

#: Maximum number of names in one list.
MAX_NAMES = 10


def no_worker(scheduler: Scheduler, task: TaskStatus) -> Reason:
    groups = sorted({worker.group for worker in scheduler.workers.values()})
    those = f"groups that exist: {listed(groups, MAX_NAMES)}" if groups else "there is no worker"
    text = f"no worker in group {task.group} ({those})"
    return Reason(code="no-worker", text=text, names=tuple(groups[:MAX_NAMES]))


def all_silent(group: list[WorkerCapacity], task: TaskStatus, now: int) -> Reason:
    details = []
    for worker in sorted(group, key=lambda worker: worker.name):
        since = worker.unreachable_since
        for_long = "" if since is None else f" for {span(max(now - since, 0))}"
        details.append(f"{worker.name}{for_long}")
    times = [worker.unreachable_since for worker in group if worker.unreachable_since is not None]
    what = "its worker is" if len(group) == 1 else "all its workers are"
    text = f"group {task.group}: {what} silent: {listed(details, MAX_NAMES)}"
    names = tuple(sorted(worker.name for worker in group)[:MAX_NAMES])
    return Reason(code="worker-silent", text=text, since=max(times, default=None), names=names)


def cannot_start(connected: list[WorkerCapacity], task: TaskStatus) -> Reason:
    details = [f"{worker.name}: {worker.trouble}" for worker in connected]
    what = "its worker starts" if len(connected) == 1 else "its workers start"
    text = f"group {task.group}: {what} nothing now, and tries again ({listed(details, MAX_NAMES)})"
    names = tuple(worker.name for worker in connected[:MAX_NAMES])
    return Reason(code="worker-troubled", text=text, names=names)


def draining(
    group: list[WorkerCapacity], connected: list[WorkerCapacity], task: TaskStatus
) -> Reason:
    names = tuple(sorted(worker.name for worker in connected)[:MAX_NAMES])
    what = "its worker is" if len(connected) == 1 else "its workers are"
    text = f"group {task.group}: {what} draining: {listed(list(names), MAX_NAMES)}"
    silent = sorted(worker.name for worker in group if not worker.connected)
    if silent:
        text += f"; {listed(silent, MAX_NAMES)} {'is' if len(silent) == 1 else 'are'} silent"
    return Reason(code="worker-draining", text=text, names=names)


def no_jupyter(group: list[WorkerCapacity], task: TaskStatus) -> Reason:
    """Explains that only workers without Jupyter take tasks now."""
    able = sorted((each for each in group if not each.lacks_jupyter), key=lambda each: each.name)
    details = [f"{worker.name} {unavailable_reason(worker)}" for worker in able]
    text = (
        f"needs a worker of group {task.group} with JupyterLab: {listed(details, MAX_NAMES)}; the"
        " others need the workbench extra (`grampus doctor` there prints the command) and a restart"
    )
    return Reason(code="no-worker", text=text, names=tuple(each.name for each in able[:MAX_NAMES]))


def secrets_locked() -> Reason:
    text = (
        "waits for its secrets, which are locked: no server has their key. To unlock them: grampus"
        " secret unlock FILE.key, with the file that was written beside the backup"
    )
    return Reason(code="secrets-locked", text=text)


def too_old(group: list[WorkerCapacity], task: TaskStatus) -> Reason:
    """Explains that the release of all workers that take tasks now cannot read the definition."""
    able = sorted(
        (each for each in group if each.definitions >= task.definitions), key=lambda each: each.name
    )
    old = sorted(
        each.name for each in group if each.connected and each.definitions < task.definitions
    )
    text = (
        f"uses something that the Grampus release of {listed(old, MAX_NAMES)} does not know:"
        f" upgrade a worker of group {task.group}. If you have, it still uses its old warden: stop"
        " it without --detach, which restarts its tasks, and start it again"
    )
    if able:
        details = [f"{worker.name} {unavailable_reason(worker)}" for worker in able]
        text += f"; {listed(details, MAX_NAMES)}"
    return Reason(code="worker-old", text=text, names=tuple(old[:MAX_NAMES]))


def unavailable_reason(worker: WorkerCapacity) -> str:
    """Returns why a worker gets no new attempts."""
    if not worker.connected:
        return "does not respond"
    return "is draining" if worker.draining else f"starts nothing now ({worker.trouble})"


def plural(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}"
