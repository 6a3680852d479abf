"""Sends a project to the cluster, and turns what it refuses into errors with file and line."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import msgspec

from grampus.domain.previous_release import with_marks
from grampus.domain.validation.locations import with_location
from grampus.errors import (
    MAX_PROBLEMS,
    Forbidden,
    InvalidInput,
    OutcomeUnknown,
    Problem,
)
from grampus.http_client.problems import RefusedParts
from grampus.http_client.transport import Transport, encode_json, time_to_check
from grampus.sdk.answers import Applied, Deployment
from grampus.sdk.checkout.git import (
    check_repository,
    find_repository,
    is_ancestor,
    list_ancestors,
    read_checkout,
    read_repository,
)
from grampus.sdk.deploying.airflow.dags import Dags
from grampus.sdk.deploying.reading import check_gone, load_project
from grampus.sdk.http.documents import API
from grampus.sdk.loading.dag_files import has_airflow_file
from grampus.sdk.loading.load import finish
from grampus.sdk.loading.loaded import Loaded
from grampus.sdk.loading.project.file import ProjectFile
from grampus.sdk.loading.project.tree import Project
from grampus.sdk.publishing.code_checks import check_code
from grampus.sdk.publishing.new_files import find_new_files
from grampus.sdk.publishing.notebook_params import with_written_params
from grampus.sdk.publishing.refusals import NOTHING, locate_items, refusal, with_outcome
from grampus.sdk.publishing.server import Server, as_text
from grampus.system.portable import relative_name
from grampus.system.project_root import find_root

#: How many definitions a busy server checks and compares in a second.
_ITEMS_PER_S = 20
_SETTING = re.compile(r"(pools|alerts)[.\[](\d+)")


def deploy(
    transport: Transport,
    project: Project,
    *,
    dry_run: bool,
    prune: bool,
    take_over: bool,
    confirmed: bool,
    skip_refused: bool,
    load_dags: Callable[[Mapping[str, str | None]], Dags],
    on_new_files: Callable[[list[str]], object],
    on_joining: Callable[[Deployment], object] | None = None,
) -> Deployment:
    """See `Client.deploy`."""
    file, git_notes = project.file, check_repository(project.root)
    # Before the files are read, so that a deployment that finishes meanwhile is noticed.
    source = Server(transport).source(file.name)
    checkout = read_checkout(project.root)
    try:
        loaded, dags = load_project(project), Dags()
        if has_airflow_file(project.root):
            dags = load_dags({each.name: each.bundle for each in source.members})
            loaded = finish([*loaded, *dags.loaded], [])
        refusals = [] if not dags.problems or (skip_refused and loaded) else [dags.refusal()]
        if refusals and not dry_run:
            raise InvalidInput([*dags.problems[: MAX_PROBLEMS - 1], Problem(refusals[0])])
        if not loaded:
            return Deployment(
                source=file.name, dry_run=True, items=[], refusals=refusals, dags=dags.reports
            )
        names = {each.workflow.name for each in loaded}
        gone = [(each.name, each.file) for each in source.members if each.name not in names]
        if prune:
            check_gone(project, loaded, dags.check_gone(gone))
    except InvalidInput as error:
        raise with_outcome(error, NOTHING) from None
    options = {
        "source": file.name, "checkout": checkout, "alerts": file.alerts,
        "pools": _pools_of(file),
        "prune": prune, "take_over": take_over, "confirmed": confirmed, "after": source.number,
        "older": is_ancestor(project.root, checkout.commit, source.commit),
        "ancestors": list_ancestors(project.root, checkout.commit, source.commit),
        "whole": bool(file.workflows),
    }  # fmt: skip
    if source.takes_repository:
        options["repository"] = read_repository(project.root, checkout.commit)
    if not prune:
        options["skipped"] = _find_skipped(project, loaded, dags, gone)
    files = [as_text(project.name_of(each.source)) for each in loaded]
    stored = {each.bundle for each in source.members}
    changed = [each for each in loaded if each.project and each.workflow.bundle not in stored]
    if changed and not confirmed:
        with suppress(Forbidden):  # A token may be limited to deploying.
            if new := find_new_files(Server(transport), project.root, source.members, changed):
                on_new_files(new)
    loaded = [msgspec.structs.replace(each, project=None) for each in loaded]  # Don't check again.
    if on_joining and not dry_run and any(t.writes for x in loaded for t in x.workflow.tasks):
        with suppress(Forbidden):  # A token may be limited to deploying.
            plan = _send(transport, loaded, files, options, True, stored, file)
            stored.update(each.workflow.bundle for each in loaded)
            if not plan.refusals and any(each.joining for each in plan.datasets):
                on_joining(plan)
    answer = _send(transport, loaded, files, options, dry_run, stored, file)
    notes = [*project.notes, *project.skipped, *(n for each in loaded for n in each.notes)]
    return msgspec.structs.replace(
        answer, commit=checkout.commit, dirty=checkout.dirty, dags=dags.reports,
        refusals=[*refusals, *answer.refusals],
        notes=list(dict.fromkeys([*git_notes, *map(str, notes), *answer.notes])),
    )  # fmt: skip


def _find_skipped(
    project: Project, loaded: Sequence[Loaded], dags: Dags, gone: Sequence[tuple[str, str]]
) -> list[str]:
    """Returns the workflows that may only seem to be gone: those that pruning would refuse."""
    skipped = []
    for name, file in gone:
        try:
            check_gone(project, loaded, dags.check_gone([(name, file)]))
        except InvalidInput:
            skipped.append(name)
    return skipped


def compare(transport: Transport, loaded: Sequence[Loaded], file: ProjectFile) -> Deployment:
    """Returns how these workflows differ from their newest versions. `file` has the pools that they
    may use before the cluster has them."""
    pools = _pools_of(file)
    return _send(transport, loaded, [""] * len(loaded), {"pools": pools}, True, (), file)


def _pools_of(file: ProjectFile) -> list[dict[str, object]]:
    return [
        {"name": name, **(given if isinstance(given, dict) else {"places": given})}
        for name, given in file.pools.items()
    ]


def _send(
    transport: Transport,
    loaded: Sequence[Loaded],
    files: Sequence[str],
    options: Mapping[str, Any],
    dry_run: bool,
    stored: Collection[str | None],
    project: ProjectFile,
) -> Deployment:
    """`stored`: bundles that the cluster is known to have."""
    server = Server(transport)
    loaded = [with_written_params(transport, each) for each in loaded]
    code = check_code(server, loaded)
    if code.errors:
        raise with_outcome(InvalidInput(code.errors), NOTHING)
    server.store_bundles(each for each in loaded if each.workflow.bundle not in stored)
    items = [
        {
            "definition": msgspec.Raw(with_marks(x.workflow.content())),
            "replicas": x.replicas,
            "file": file,
        }
        for x, file in zip(loaded, files, strict=True)
    ]
    body = encode_json({**options, "items": items})
    path = "/deployments:plan" if dry_run else "/deployments"
    try:
        work = time_to_check(body) + len(items) // _ITEMS_PER_S
        answer = server.api.post(path, Deployment, body=msgspec.Raw(body), work=work)
    except (InvalidInput, RefusedParts) as error:
        with suppress(Forbidden):  # A token may be limited to deploying.
            server.check_versions(loaded)
        problems = [_locate(each, project) for each in locate_items(error.problems, loaded)]
        failure = InvalidInput(problems) if isinstance(error, InvalidInput) else refusal(problems)
        raise with_outcome(failure, NOTHING) from None
    except OutcomeUnknown as error:
        raise with_outcome(error, "all was deployed, or nothing: run it again") from None
    notes = [f"{name}: {text}" for name, texts in code.notes.items() for text in texts]
    return msgspec.structs.replace(answer, notes=notes)


def _locate(problem: Problem, file: ProjectFile) -> Problem:
    """Returns a problem of a pool or an alert rule with its line in the project file."""
    if problem.file or not (found := _SETTING.match(problem.field or "")):
        return problem
    number = int(found[2])
    field = f"pools.{list(file.pools)[number]}" if found[1] == "pools" else f"alerts[{number}]"
    return with_location(replace(problem, field=field), file.places)


def record_origins(
    transport: Transport, loaded: Sequence[Loaded], answers: Sequence[Applied]
) -> None:
    """Tells the cluster the commit of each new version whose file is in a git repository."""
    created = {each.name: each.version for each in answers if each.created}
    checkouts = {}
    for each in loaded:
        folder, version = each.source.parent, created.get(each.workflow.name)
        if version is None or not (top := find_root(folder) or find_repository(folder)):
            continue
        if top not in checkouts:
            checkouts[top] = read_checkout(top)
        body = {"checkout": checkouts[top], "file": as_text(relative_name(each.source, top))}
        path = f"{API}/workflows/{each.workflow.name}/versions/{version}/origin"
        transport.request("PUT", path, body=body)
