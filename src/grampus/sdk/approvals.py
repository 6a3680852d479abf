"""Declares `approve`, a task that waits for a person's answer."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from grampus.sdk.calls import active_trace, known_options
from grampus.sdk.loading.approve_fields import read_approve
from grampus.sdk.tracing.refs import Output


def approve(
    text: Any,
    *,
    fields: Mapping[str, Any] | None = None,
    who: str | Sequence[str] | None = None,
    second: bool = False,
    expires: str | int | float | None = None,
    to: str | None = None,
    name: str | None = None,
    **options: Any,
) -> Output:
    """Adds a task that asks a person for approval, and waits without using a slot.

        ok = approve("Load {{ tasks.pull.output.rows }} rows?", fields={"limit": 1000})
        load(limit=ok["fields"]["limit"])

    If they approve, the output has `by`, `at` and `fields`. If they decline, the task fails.

    `text`: the question, which can be a template.
    `fields`: values for the approver to enter, by name. Each is a default, a type such as `int`, or
        a declaration such as `{"choices": ["eu", "us"], "description": "Where to load"}`.
    `who`: the users who can answer, with groups as "group:NAME". Default: the workflow's operators.
    `second`: prevents whoever started or retried the run from approving it.
    `expires`: how long to wait before the task counts as declined. Default: "7d".
    `to`: a connection, such as Slack or email, that receives the question with a link.
    `name`: defaults to "approve", then "approve_2", and so on.
    `options`: `after`, `when`, `description` and `optional`. With `optional=True`, declining skips
        the tasks that follow, and doesn't fail the run.
    """
    trace = active_trace("approve")
    node = trace.claim_name(name or "approve", explicit=name is not None)
    field = f"tasks.{node}.approve"
    if isinstance(fields, Mapping):
        fields = {key: _declared(value) for key, value in fields.items()}
    given = {"text": text, "fields": fields, "who": who, "second": second, "expires": expires}
    raw = {
        key: value if key == "expires" else trace.encode(value, f"{field}.{key}", templates=True)
        for key, value in {**given, "to": to}.items()
        if value is not None
    }
    action = read_approve(trace.reader, raw, field)
    return trace.add_task(node, action, known_options(trace, node, options, approve))


def _declared(value: object) -> object:
    """Returns the declaration of a field with the names of types in place of the types."""
    if isinstance(value, Mapping) and isinstance(kind := value.get("type"), type):
        return {**value, "type": kind.__name__.lower()}
    return _declared({"type": value}) if isinstance(value, type) else value
