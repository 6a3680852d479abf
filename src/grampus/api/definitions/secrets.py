"""Handles secrets in definitions that a client applies: restores the hidden passwords of URLs, and
names missing secrets in a note."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from grampus.api.backend import Backend
from grampus.domain.access.roles import EVERYTHING
from grampus.domain.access.visible import Visible
from grampus.domain.definition.workflow_pattern import FOR_NOTES, best_pattern
from grampus.domain.graph import templated_fields
from grampus.domain.scalars.suggestions import did_you_mean, few_suggestions
from grampus.domain.secrets.choice import explain_limit
from grampus.domain.secrets.connection import (
    CHANNEL_KINDS,
    READ_FIELDS,
    TASK_KINDS,
    ConnectionKind,
    read_kind,
)
from grampus.domain.secrets.named_values import (
    Place,
    find_hidden_values,
    find_values,
    restore_values,
)
from grampus.domain.secrets.secret_names import may_have_secrets, secret_names
from grampus.domain.secrets.url_passwords import find_hidden, has_password, restore_passwords
from grampus.domain.templates.template import references_in
from grampus.domain.workflow import Approve, Http, Notebook, Sql, Workflow
from grampus.errors import InvalidInput, Problem
from grampus.ledger.access.queries import has_users
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.run_list import RunFilter
from grampus.ledger.vault.queries import ItemView, is_earlier, is_earlier_note, list_items

#: Maximum number of remarks in a note.
MAX_REMARKS = 5
#: Number of newest runs in which the hidden password of a param is searched.
RECENT_RUNS = 20


async def with_passwords(backend: Backend, definition: dict[str, Any]) -> dict[str, Any]:
    """Returns a definition that was read from this cluster, with the passwords that answers hide.
    A password that the newest version does not contain stays hidden."""
    if not hidden_problems(definition):
        return definition
    view = await backend.reads.query(RunQueries.workflow, str(definition.get("name")))
    if view is None:
        return definition
    return _restore(definition, view.definition)


def _restore(definition: dict[str, Any], newest: Workflow) -> dict[str, Any]:
    known = msgspec.to_builtins(newest)
    return restore_values(restore_passwords(definition, known), known)


async def with_param_passwords(
    backend: Backend, workflow: Workflow, params: dict[str, Any]
) -> dict[str, Any]:
    """Returns the params of a new run, with the passwords that answers hide. They are taken from
    the defaults and from earlier runs of the workflow, so a run can be started with the params of
    another one. Raises InvalidInput if a password is found in neither."""
    if not find_hidden(params):
        return params
    not_private = RunFilter(workflow=workflow.name, visible=Visible((EVERYTHING,)))
    recent = await backend.reads.query(RunQueries.runs, RECENT_RUNS, None, not_private)
    defaults = {param.name: param.default for param in workflow.params}
    for known in (defaults, *(run.params for run in recent)):
        params = restore_passwords(params, known)
    if hidden := find_hidden(params):
        text = "the password in this URL is hidden, and no recent run has one for it: write it"
        raise InvalidInput([Problem(text, field=f"params.{path}") for path in hidden])
    return params


def hidden_problems(definition: Mapping[str, Any]) -> list[Problem]:
    """Returns a problem for each text that is still hidden or contains a password."""
    text = (
        "the password in this URL is hidden, and the newest version has none for it: write it, or"
        " better name a connection (grampus connection put NAME URL)"
    )
    value = (
        "the value is hidden, and the newest version has none for it: write it, or better name a"
        " secret (grampus secret put NAME)"
    )
    return [
        *(Problem(text, field=path) for path in find_hidden(definition)),
        *(Problem(value, field=path) for path in find_hidden_values(definition)),
    ]


async def describe_secrets(
    backend: Backend, workflow: Workflow, created: bool, visible: Visible
) -> str:
    """Returns remarks for the user who has applied a workflow, one on each line, or "".

    They name secrets that do not exist yet, because these are often stored after the workflow. For
    a new version they also name passwords in URLs and other secrets in clear text."""
    remarks: list[str] = []
    used = list(map(secret_names, workflow.tasks))
    names = {name for each in used for name in each.names}
    for_notes = {item for each in used for item in each.for_notes}
    if names or _channels(workflow):
        stored = await backend.reads.query(list_items)
        items = [each for each in stored if visible.is_affected_by(each.scope)]
        is_team = await backend.reads.query(has_users)
        if is_team:
            for_notes &= {each.name for each in items if each.scope == FOR_NOTES}
        earlier = await backend.reads.query(_is_earlier, workflow)
        with few_suggestions():
            of_notes = {name for name in names if ".".join(name.split(".")[:2]) in for_notes}
            remarks += _missing(workflow.name, sorted(names - of_notes), items, earlier, is_team)
            remarks += _missing(FOR_NOTES, sorted(of_notes), items, earlier, needs_for=True)
        remarks += _wrong_kinds(workflow, items)
        remarks += _missing_channels(workflow, stored)
    if created:
        remarks += [*_passwords(workflow), *_secret_values(workflow)]
    more = len(remarks) - MAX_REMARKS
    return "\n".join([*remarks[:MAX_REMARKS], *([f"and {more} more such remarks"] * (more > 0))])


def _is_earlier(queries: RunQueries, workflow: Workflow) -> bool:
    """Returns True if its name is earlier, or if only earlier notebooks in it use secrets."""
    users = (task.action for task in workflow.tasks if secret_names(task).names)
    return is_earlier(queries, workflow.name) or all(
        isinstance(each, Notebook) and is_earlier_note(queries, each.path or "") for each in users
    )


def _missing(
    workflow: str, names: list[str], items: list[ItemView], earlier: bool, needs_for: bool
) -> Iterator[str]:
    told = set[str]()
    for name in names:
        root, short, *fields = name.split(".")
        item, kind = f"{root}.{short}", root.removesuffix("s")
        scopes = {each.scope: each for each in items if each.name == item}
        best = best_pattern(scopes, workflow)
        if best is None and item not in told:
            told.add(item)
            there, scope = f"is only for {', '.join(scopes)}", f" --for {workflow}"
            if not scopes:
                scope = scope if needs_for else ""
                others = (each.name.partition(".")[2] for each in items if each.name[0] == root[0])
                there = f"does not exist yet{did_you_mean(short, others)}"
            url = " URL" if kind == "connection" else ""
            yield (
                f"the {kind} {short} {there}, and tasks that use it fail: grampus {kind} put"
                f" {short}{url}{scope}"
            )
        elif best is not None and scopes[best].is_limited and not earlier:
            if item not in told:
                told.add(item)
                yield explain_limit(kind, [short], workflow)
        elif best is not None and fields:
            found = read_kind(scopes[best].kind)
            known = READ_FIELDS.get(found, ()) if found else ()
            if fields[0] not in known:
                has = f"has {', '.join(known)}" if known else "is not for tasks"
                yield f"{name} does not exist: a connection of the kind {scopes[best].kind} {has}"


def _wrong_kinds(workflow: Workflow, items: list[ItemView]) -> Iterator[str]:
    """Yields a remark for each http task whose connection is to a database, and for each sql task
    whose connection is to an API."""
    for task in workflow.tasks:
        match task.action:
            case Http(connection=str(name)):
                wanted, item = ConnectionKind.HTTP, f"connections.{name}"
            case Sql(url=url) if found := references_in(url).secrets:
                wanted, item = ConnectionKind.SQL, found[0].rpartition(".")[0]
            case _:
                continue
        scopes = {each.scope: each.kind for each in items if each.name == item}
        kind = scopes.get(best_pattern(scopes, workflow.name) or "")
        if kind in TASK_KINDS and kind != wanted:
            yield (
                f"tasks.{task.name} needs a connection of the kind {wanted}, and"
                f" {item.partition('.')[2]} is of the kind {kind}"
            )


def _channels(workflow: Workflow) -> list[str]:
    asked = (task.action.to for task in workflow.tasks if isinstance(task.action, Approve))
    return list(dict.fromkeys([*(rule.to for rule in workflow.notify), *filter(None, asked)]))


async def check_channels(backend: Backend, workflow: Workflow) -> None:
    """Raises InvalidInput if there are users, and a workflow sends alerts to a connection that is
    not for it. Servers send them by the name of the connection alone."""
    names = _channels(workflow)
    if not names or not await backend.reads.query(has_users):
        return
    items = await backend.reads.query(list_items, "connections.")
    earlier = await backend.reads.query(is_earlier, workflow.name)
    problems = []
    for name in names:
        scopes = {each.scope: each for each in items if each.name == f"connections.{name}"}
        best = best_pattern(scopes, workflow.name)
        if best is None and scopes:
            text = (
                f"alerts go to the connection {name}, which is not for {workflow.name}. An admin"
                f" can choose all who get it: grampus connection allow {name} --for PATTERN"
            )
            problems.append(Problem(text))
        elif best is not None and scopes[best].is_limited and not earlier:
            problems.append(Problem(explain_limit("connection", [name], workflow.name)))
    if problems:
        raise InvalidInput(problems)


def _missing_channels(workflow: Workflow, items: list[ItemView]) -> Iterator[str]:
    """Yields remarks about connections to which the alerts of the workflow cannot go."""
    kinds = {item.name: item.kind for item in items}
    for name in _channels(workflow):
        kind = kinds.get(f"connections.{name}")
        if kind is None:
            yield (
                f"alerts go to the connection {name}, which does not exist yet: grampus connection"
                f" put {name} slack"
            )
        elif kind not in CHANNEL_KINDS:
            yield f"alerts go to the connection {name}, but its kind {kind} takes no messages"


def _passwords(workflow: Workflow) -> Iterator[str]:
    for task in workflow.tasks:
        for part in templated_fields(task):
            if isinstance(part.value, str) and has_password(part.value):
                url = "{{ connections.NAME.url }}"
                where = f'"{url}" instead'
                if part.field == "sql.url":
                    where = "`connection: NAME` instead"
                elif not may_have_secrets(part):
                    where = f'`env: {{URL: "{url}"}}`'
                yield (
                    f"tasks.{task.name}.{part.field} has a password, which everybody sees who can"
                    " read the file: store it with grampus connection put NAME URL, and write"
                    f" {where}"
                )


def _secret_values(workflow: Workflow) -> Iterator[str]:
    """Yields a remark for each name whose value seems to be a secret in clear text."""
    found: dict[tuple[str, str], list[Place]] = {}
    for place, _ in find_values(msgspec.to_builtins(workflow)):
        found.setdefault((place.field, place.name), []).append(place)
    for (field, name), places in found.items():
        secret = re.sub(r"\W|^(?=\d)", "_", name.lower(), flags=re.ASCII)[:63]
        more = f" (and {len(places) - 1} more tasks)" if len(places) > 1 else ""
        yield (
            f"tasks.{places[0].task}.{field}.{name}{more} seems to be a secret, which everybody"
            f" sees who can read the file: store it with grampus secret put {secret}, and write"
            f' `{name}: "{{{{ secrets.{secret} }}}}"`'
        )
