"""Finds the writers that a rerun leaves out, although they have built on one that it repeats."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from grampus.api.schemas.runs.backfills import BackfillRequest
from grampus.api.schemas.runs.reruns import RerunPlanRequest
from grampus.domain.reruns.plan import Step
from grampus.ledger.runs.dataset_flow.ordering import Ordering
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.story import listed


def find_later_writers(graph: Graph, ordering: Ordering, steps: Sequence[Step]) -> list[str]:
    """Returns the names to add to the selection, so that every writer after a repeated one is
    repeated too. `steps` are in the order in which they run."""
    names, written, added = list[str](), set[str](), set[int]()
    for step in steps:
        index = graph.index.get(step.name.partition(".")[0])
        if index is None or index not in ordering.usages:
            continue
        writes = ordering.usages[index].writes
        if step.action in ("run", "continue") or index in added:
            written.update(writes)
        elif step.action == "reuse" and not written.isdisjoint(writes):
            names.append(step.name)
            written.update(writes)
            if not graph.is_dynamic:
                added |= ordering.rerun_rules.follow([index], but=added)
    return names


def advise_rerun(later: list[str], asked: RerunPlanRequest, run: str) -> list[str]:
    """Returns a note with the command that includes the later writers, if there are any."""
    tasks = ",".join([*asked.selection.names, *later])
    if asked.in_place or asked.selection.unfinished:
        command = f"grampus run retry {run}{'' if asked.in_place else ' --latest'}"
    else:
        command = f"grampus run start --like {run}"
        command += f" --version {asked.version}" if asked.version else ""
        command += " --keep-results" * asked.keep_results
    command += " --dependents" * asked.dependents
    if asked.params or asked.definitions:
        command = "repeat your command with"
    return _advise(later, f"{command} --from {tasks}")


def advise_backfill(later: list[str], asked: BackfillRequest) -> list[str]:
    words = ["grampus", "backfill", "start", asked.workflow]
    options = {"--from": asked.first, "--to": asked.last, "--version": asked.version}
    for option, value in options.items():
        words += [option, str(value)] if value else []
    words += ["--only", asked.only] if asked.only != "missing" else []
    words += ["--dependents"] * asked.dependents + ["--reverse"] * asked.reverse
    is_plain = asked.without_run == "stop" and not (asked.params or asked.from_failure)
    command = shlex.join(words) if is_plain else "repeat your command with"
    return _advise(later, f"{command} --task {','.join([*asked.tasks, *later])}")


def _advise(later: list[str], command: str) -> list[str]:
    if not later:
        return []
    return [
        f"This doesn't repeat {listed(later)}, which wrote to the same dataset after a task that"
        f" runs again. To include {'them' if later[1:] else 'it'}: {command}"
    ]
