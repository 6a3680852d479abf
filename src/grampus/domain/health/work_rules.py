"""Decides the conditions of workers, groups, schedules, services and the bucket."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from grampus.domain.cluster.worker_trouble import STOPPING
from grampus.domain.health.condition import Condition
from grampus.domain.health.disks import LARGEST
from grampus.domain.health.settings import MISPLACED_SETTING
from grampus.domain.scalars.size import describe_size
from grampus.domain.schedules.schedule_names import workflow_of

#: The kinds that only a connected worker can confirm or end.
REPORTED_KINDS = (
    "worker_troubled",
    "worker_low_disk",
    "stuck_attempts",
    "broken_gpu",
    "worker_damage",
    MISPLACED_SETTING,
)
#: How long work may wait for a worker that restarts, and for an autoscaler or a drained one, in ms.
RESTART_MS, PLANNED_MS = 10_000, 1_800_000
#: How many skipped ticks in a row are a condition.
MIN_SKIPPED = 3


class SilentWorker(Struct, frozen=True):
    name: str
    group: str
    session: int
    #: The revision of its last registration.
    registered: int
    since: int
    #: True if it is drained, removed or ephemeral.
    may_leave: bool
    has_attempts: bool


class WorkerReport(Struct, frozen=True):
    """What a connected worker says about itself."""

    name: str
    group: str
    session: int
    trouble: str = ""
    stuck: int = 0
    #: The number of each broken GPU, and what is wrong with it.
    gpus: tuple[tuple[int, str], ...] = ()
    #: If its disk is nearly full, the number of bytes that it can't keep free.
    short_of: int = 0
    #: Its largest folders then, in words.
    largest: str = ""


class UnservedGroup(Struct, frozen=True):
    """A group with waiting work that none of its workers can take."""

    name: str
    #: The permanent worker that became unavailable last, or "", and whether it was drained.
    last_worker: str = ""
    was_drained: bool = False
    is_autoscaled: bool = False


class SkippingSchedule(Struct, frozen=True):
    name: str
    #: How many of its newest ticks were skipped, and why the last one was.
    skipped: int
    reason: str
    #: When the first of them was skipped, or 0 if they are too many to tell.
    since: int


def judge_silent(worker: SilentWorker) -> Iterator[Condition]:
    if worker.may_leave and not worker.has_attempts:
        return
    cause = f"worker {worker.name} (group {worker.group}) is unreachable"
    remedy = "check its machine and network, and start it again. "
    if worker.may_leave:
        remedy += "Otherwise its tasks wait until their leases end"
    else:
        remedy += f"If it is meant to stay off: grampus worker drain {worker.name}"
    yield Condition("worker_unreachable", worker.name, cause, remedy, since=worker.since)


def judge_report(report: WorkerReport) -> Iterator[Condition]:
    name, who = report.name, f"worker {report.name} (group {report.group})"
    largest = report.largest and LARGEST + report.largest
    if report.trouble not in ("", STOPPING):
        remedy = f"fix that on {name}, and it takes tasks again by itself{largest}"
        yield Condition("worker_troubled", name, f"{who} can't run tasks: {report.trouble}", remedy)
    elif report.short_of:
        yield Condition(
            "worker_low_disk",
            name,
            f"{who} has less than {describe_size(report.short_of)} of free disk space, even without"
            " its caches. Its tasks fail when the disk is full",
            f"free some space on the disk of the data folder of {name}, or enlarge it{largest}",
        )
    if report.stuck:
        yield Condition(
            "stuck_attempts",
            name,
            f"{report.stuck} attempts cannot be killed, and keep their slots on {who}",
            f"look for a hanging disk or mount on {name}, or reboot it",
        )
    for number, problem in report.gpus:
        cause = f"{who} cannot use GPU {number}: {problem}"
        remedy = f"check nvidia-smi on {name}, then reset the GPU or reboot"
        yield Condition("broken_gpu", f"{name}/{number}", cause, remedy)


def reporting_worker(condition: Condition) -> str:
    """Returns the worker behind a condition of one of the REPORTED_KINDS."""
    is_gpu = condition.kind == "broken_gpu"
    return condition.subject.rpartition("/")[0] if is_gpu else condition.subject


def judge_group(group: UnservedGroup, waited: int, has_workers: bool) -> Iterator[Condition]:
    """`waited` is in ms. `has_workers` is True if it has workers, which don't suit the work."""
    if waited < (PLANNED_MS if group.is_autoscaled or group.was_drained else RESTART_MS):
        return
    cause = f"work is waiting in group {group.name}, which has no worker"
    remedy = f"start a worker with --group {group.name}, or correct the tasks' group"
    if has_workers:
        cause = f"work is waiting in group {group.name}, which has too few workers that can run it"
        remedy = "add or upgrade a worker so that it suits the work, or cancel the run. "
        remedy += "To see what waits: grampus worker list, or grampus run explain RUN"
    elif group.is_autoscaled:
        remedy = "check the group's autoscaler, and the logs of the workers that it starts"
    elif group.was_drained:
        remedy = f"start {group.last_worker} if it is stopped, and run grampus worker undrain"
        remedy += f" {group.last_worker}. Or start another worker with --group {group.name}"
    elif group.last_worker:
        remedy = f"start {group.last_worker} again, or another worker with --group {group.name}"
    yield Condition("no_worker", group.name, cause, remedy)


def judge_schedules(schedules: Sequence[SkippingSchedule]) -> Iterator[Condition]:
    for each in schedules:
        if each.skipped >= MIN_SKIPPED:
            yield Condition(
                "skipped_ticks",
                each.name,
                f"the schedule of {each.name} keeps skipping ticks ({each.reason})",
                "see what that run is doing with grampus run logs. If it hangs, fix the cause,"
                " cancel it with grampus run cancel, and give the workflow a timeout. To see what"
                f" was skipped: grampus schedule ticks {each.name}",
                "warning",
                each.since,
            )


def judge_dates(counts: Mapping[str, Mapping[str, int]]) -> Iterator[Condition]:
    """`counts` has the number of unfinished dates by schedule and state."""
    for name, states in counts.items():
        numbers = ", ".join(f"{count:,} {state}" for state, count in sorted(states.items()))
        yield Condition(
            "unfinished_dates",
            name,
            f"dates of {name} have stayed unfinished for an hour: {numbers}",
            f"see why with grampus schedule dates {workflow_of(name)}. Fix the cause, and repair"
            f" them: grampus backfill start {name} --only outdated --dependents",
            "warning",
        )


def judge_private_notebooks(workflows: Sequence[str]) -> Iterator[Condition]:
    for name in workflows:
        yield Condition(
            "private_notebook",
            name,
            f"every viewer of {name} sees the code and output of a notebook in a user's home",
            "move the notebook to a shared folder, and schedule or deploy it again. Or delete the"
            f" workflow: grampus workflow delete {name}",
            "warning",
        )


def judge_bucket(problems: Mapping[str, str]) -> Iterator[Condition]:
    """`problems` is by server. An outage affects all of them, and is one condition."""
    if problems:
        servers = sorted(problems)
        yield Condition(
            "bucket",
            "",
            f"{', '.join(servers)} can't use the bucket: {problems[servers[0]]}",
            "check the storage service, and bucket.toml on each server. For details: grampus"
            " cluster storage show",
        )


def judge_clock(server: str, doubt: str) -> Iterator[Condition]:
    if doubt:
        remedy = f"set the clock of {server}. If it is right: grampus schedule trust-clock"
        yield Condition("clock_held", server, f"schedules are held back: {doubt}", remedy)


def judge_held(held: Mapping[str, str]) -> Iterator[Condition]:
    """`held` has `Workflow.held` by the name of the workflow."""
    for name, why in sorted(held.items()):
        cause = f"{name} is held since the upgrade, and gets no runs"
        remedy = f"{why}. Then deploy it again, and backfill the dates that it has missed"
        yield Condition("held_workflow", name, cause, remedy)
