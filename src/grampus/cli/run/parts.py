"""Starts a run with the params of an earlier one, for `grampus run start --like`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from grampus.cli.options import find_run
from grampus.cli.output import note
from grampus.cli.run.arguments import GivenParams, definition, values_for, values_for_new
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.reruns.selection import Selection
from grampus.errors import NotFound, UsageError

if TYPE_CHECKING:
    from grampus.sdk.answers import RerunPlan, Run, Started
    from grampus.sdk.client import Client


def check_like(like: str | None, first: str | None, tick: str | None) -> None:
    """Raises UsageError if options of `run start` contradict each other."""
    if first is not None and like is None:
        raise UsageError("--from TASK needs --like RUN: the tasks before TASK are those of RUN")
    if first is not None and tick is not None:
        raise UsageError(
            "with --from, the results of the tasks before it and the tick are those of the run in"
            " --like: leave out --from to run all tasks for --tick"
        )


def start_like(
    client: Client,
    name: str | None,
    loaded: Any,
    like: str,
    first: str | None,
    texts: GivenParams,
    *,
    key: str | None,
    version: int | None,
    priority: int,
    tick: str | None,
    keep_results: bool,
    trial: bool,
    fresh: bool,
    dependents: bool,
) -> Started:
    """Starts the run. Unless it is a `trial`, publishes the file `loaded` first, if there is one.
    `texts` are the values of `-p`. Other params have the values of the run `like`."""
    source = _find_source(client, name, loaded, like)
    if loaded is not None:
        from grampus.cli.publishing import publish
        from grampus.sdk.http.naming import idempotency_key

        # Check everything before the file is published: an invalid request changes nothing.
        names = [task.name for task in loaded.workflow.tasks]
        for head in Selection.parse(first or "").heads():
            if head.partition(".")[0] not in names:
                listed = ", ".join(names[:20])
                raise UsageError(f"{source.workflow} has no task {head}: it has {listed}")
        kept = source.params if first else _chosen_params(client, source)
        params = values_for_new(loaded.workflow, texts, tick, kept)
        if key is not None:
            idempotency_key(key)
        if trial:
            return client.submit_trial(
                loaded, params, key=key, priority=priority, tick=tick, like=source, task=first,
                keep_results=keep_results, fresh=fresh,
            )  # fmt: skip
        version = publish(client, [*loaded.started(), loaded], to_start=True)[-1].version
    else:
        if source.trial and version is None:
            note(
                f"note: {source.id} was a trial, but this runs the published version. To try your"
                " file again: grampus run start FILE --trial --like last"
            )
        params = values_for(definition(client, source.workflow, version), texts) if texts else {}
    return client.submit_like(
        source,
        first,
        params,
        key=key,
        version=version,
        priority=priority,
        tick=tick,
        keep_results=keep_results,
        fresh=fresh,
        dependents=dependents,
    )


def plan_like(
    client: Client,
    name: str | None,
    loaded: Any,
    like: str,
    first: str,
    texts: GivenParams,
    *,
    version: int | None,
    keep_results: bool,
    trial: bool,
    dependents: bool,
) -> RerunPlan:
    """Returns what `start_like` would do, and publishes nothing."""
    source, drafts = _find_source(client, name, loaded, like), []
    if loaded is None:
        params = values_for(definition(client, source.workflow, version), texts) if texts else {}
    else:
        from grampus.sdk.publishing.sub_workflows import find_callees

        params = values_for_new(loaded.workflow, texts, None, source.params)
        drafts = [*([] if trial else loaded.started()), *find_callees(loaded), loaded]
    return client.plan_rerun(
        source,
        first,
        params,
        version=version,
        unfinished=False,
        keep_results=keep_results,
        dependents=dependents,
        loaded=drafts,
    )


def _find_source(client: Client, name: str | None, loaded: Any, like: str) -> Run:
    """Raises UsageError unless the run `like` belongs to the workflow that the user has named."""
    source = find_run(client, like)
    name = name if loaded is None else loaded.workflow.name
    if name not in (None, source.workflow):
        raise UsageError(f"run {source.id} is one of {source.workflow}, not of {name}")
    return source


def name_reused(client: Client, run: str) -> None:
    """Says which tasks don't run, because an edit of their code would go unnoticed."""
    names = [task.name for task in client.tasks(run) if ReasonCode.REUSED.is_in(task.reason)]
    if names:
        listed = ", ".join(names[:10]) + (", …" if len(names) > 10 else "")
        note(f"reusing the results of {listed}. If you edited one of these, start --from there")


def _chosen_params(client: Client, run: Run) -> dict[str, Any]:
    """Returns the params of a run without those that had the default of its workflow version. The
    server takes over the same ones."""
    from grampus.domain.params import without_defaults
    from grampus.domain.schedules.planned_ticks import scope_of_defaults
    from grampus.domain.schedules.schedule_names import schedule_of

    try:
        workflow = definition(client, run.workflow, run.version)
    except NotFound:  # It was a trial.
        return run.params
    tick = round(run.tick.timestamp() * 1000)
    scope = scope_of_defaults(workflow.params, schedule_of(workflow), tick)
    return without_defaults(workflow.params, run.params, scope)
