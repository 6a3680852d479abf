"""Explains why no worker of a group could run a booked task, even if it were empty."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.domain.resources.booking import WHOLE_GPU, gpu_count, gpu_share
from grampus.domain.resources.needs import Needs
from grampus.domain.resources.offer import is_of_type, words_of
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.ledger.runs.story import listed
from grampus.scheduler.core.booking.selection import first_cohort, suits_line
from grampus.scheduler.core.inputs import BookedLine
from grampus.scheduler.core.placement.bookings import suits
from grampus.scheduler.core.placement.placement import WorkerCapacity
from grampus.scheduler.core.waiting_reasons.amounts import (
    gpus_text,
    memory_text,
    needs_text,
    processors_text,
)
from grampus.scheduler.core.waiting_reasons.workers import MAX_NAMES, plural

Workers = Sequence[WorkerCapacity]


def why_impossible(line: BookedLine, workers: Workers, others: Workers = ()) -> str:
    """Returns the cause and what to do; "" if the task can run on `workers`, which are of its group
    and must not be empty. `others` are those of other groups."""
    able = [worker for worker in workers if suits_line(worker, line)]
    if first_cohort(able, line.needs):
        return ""
    where = f"of group {line.workers.group}"
    if able:
        return _no_gang(line, able, where)
    for name, values in line.needs.labels:
        having = [each for each in workers if each.bookings.offer.labels.get(name) in values]
        if not having:
            return _no_label(name, values, workers, where)
        workers, where = having, f"{where} with {name}={'|'.join(values)}"
    if line.needs.gpu:
        count = gpu_count(line.needs.gpu)
        having = [each for each in workers if len(each.bookings.suitable_gpus(line.needs)) >= count]
        if not having:
            return _no_gpus(line.needs, workers, others, where)
        workers, where = having, f"{where} with such GPUs"
    memory, cpu = map(max, zip(*(each.bookings.capacity(line) for each in workers), strict=True))
    largest = f"the largest worker {where} offers"
    if 0 < memory < line.needs.memory:
        return f"needs {memory_text(line.needs.memory)}, but {largest} {memory_text(memory)}"
    if 0 < cpu < line.needs.cpu:
        return f"needs {processors_text(line.needs.cpu)}, but {largest} {processors_text(cpu)}"
    if line.needs.image and not any(each.bookings.offer.runs_images for each in workers):
        return (
            f"needs an image, but no worker {where} can run one: install bubblewrap and podman or"
            " docker there, and restart the worker. If it has them, `grampus doctor` says why"
        )
    if line.needs.checkpoints and not any(each.bookings.offer.folder for each in workers):
        return f"needs checkpoints, but no worker {where} can use its `checkpoint_dir`"
    return f"needs {needs_text(line.needs, line.slots)}, and no worker {where} has all of that"


def _no_label(name: str, values: Sequence[str], workers: Workers, where: str) -> str:
    known = sorted({f"{k}={v}" for each in workers for k, v in each.bookings.offer.labels.items()})
    wanted = f"{name}={values[0]}"
    return (
        f"needs the label {name}={'|'.join(values)}, which no worker {where} has"
        f"{did_you_mean(wanted, known)}: start a worker with --label {wanted}"
    )


def _no_gpus(needs: Needs, workers: Workers, others: Workers, where: str) -> str:
    wanted = f"needs {gpus_text(needs.gpu, ' or '.join(needs.gpu_type))}"
    gpus = [gpu for each in workers for gpu in each.bookings.reported or ()]
    if not gpus:
        text = f"{wanted}, but no worker {where} offers GPUs"
        if hidden := sorted(each.name for each in workers if each.bookings.unoffered):
            return f"{text}: restart {listed(hidden, MAX_NAMES)} with --gpus all"
        if groups := sorted({each.group for each in others if each.bookings.gpus}):
            return f"{text}: set `group` to one that does ({listed(groups, MAX_NAMES)})"
        return f"{text}: start a worker with --gpus all"
    of_type = [gpu for gpu in gpus if is_of_type(gpu.name, needs.gpu_type)]
    if not of_type:
        names = sorted({gpu.name for gpu in gpus})
        words = sorted({word.upper() for name in names for word in words_of(name)})
        nearest = did_you_mean(needs.gpu_type[0].upper(), words)
        return f"{wanted}, but the workers {where} have only {listed(names, MAX_NAMES)}{nearest}"
    if not any(suits(gpu, needs) for gpu in of_type):
        most = max(gpu.memory for gpu in of_type) * gpu_share(needs.gpu) // WHOLE_GPU
        return (
            f"{wanted} with {memory_text(needs.gpu_memory)} of memory, but on the workers {where}"
            f" that is at most {memory_text(most)}"
        )
    most = max(len(each.bookings.suitable_gpus(needs)) for each in workers)
    text = f"{wanted} on one worker, but no worker {where} has more than {most} usable"
    unusable = [
        f"GPU {gpu.index} of {each.name} "
        + {"ok": "belongs to another worker", "foreign": "is used outside of Grampus"}.get(
            gpu.state, f"is broken ({gpu.problem})"
        )
        for each in workers
        for gpu in each.bookings.reported or ()
        if suits(gpu, needs) and gpu.uuid not in each.bookings.suitable_gpus(needs)
    ]
    return f"{text}: {listed(unusable, MAX_NAMES)}" if unusable else text


def _no_gang(line: BookedLine, able: Workers, where: str) -> str:
    needs = line.needs
    names = listed(sorted(each.name for each in able), MAX_NAMES)
    if len(able) < needs.nodes:
        has = f"{plural(len(able), 'worker')} {where} can run a member"
        return f"needs {needs_text(needs, line.slots)}, but only {has}: {names}"
    if first_cohort(able, Needs(nodes=needs.nodes)):
        return (
            f"needs {needs.nodes} workers that share a checkpoint directory, but {names} have"
            " different ones: start them with --checkpoint-dir on a shared disk"
        )
    local = sorted(each.name for each in able if each.bookings.offer.is_local)
    return (
        f"needs {needs.nodes} workers that can reach each other, but other machines cannot reach"
        f" {listed(local, MAX_NAMES)}: set `address` there to an address in your network"
    )
