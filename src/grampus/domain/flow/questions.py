"""The text of an approval's question, and the values of its answer. It does no I/O."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any

import msgspec

from grampus.domain.flow.conditions import Condition, Scope
from grampus.domain.params import resolve_params
from grampus.domain.run import INLINE_LIMIT
from grampus.domain.scalars.stored_reason import storable_reason
from grampus.domain.templates.references import TemplateError
from grampus.domain.templates.template import render
from grampus.domain.workflow import Approve
from grampus.errors import InvalidInput, Problem

#: Maximum length of a question with its values, in characters.
MAX_QUESTION = 4_000
#: Maximum size of the fields of an answer as JSON, in bytes, so that the result needs no blob.
MAX_VALUES = INLINE_LIMIT - 1024
_CUT = "… (the rest is left out)"


def render_question(text: str, scope: Scope) -> Condition:
    """Returns `go` with the question as the reason, or `fail`."""
    try:
        found = render(text, scope.values(), quote=False).strip()
    except (TemplateError, InvalidInput, ValueError) as error:
        return Condition("fail", storable_reason(f"approve.text: {error}"))
    if len(found) > MAX_QUESTION:
        found = found[:MAX_QUESTION] + _CUT
    question = found.encode("utf-8", "backslashreplace").decode() or "Approve?"
    return Condition("go", question)


def resolve_fields(approve: Approve, given: Mapping[str, Any]) -> dict[str, Any]:
    """Returns all fields of an answer, with their defaults. Raises InvalidInput."""
    try:
        values = resolve_params(approve.fields, given, {})
    except InvalidInput as error:
        raise InvalidInput([_as_field(each) for each in error.problems]) from None
    if (size := len(msgspec.json.encode(values))) > MAX_VALUES:
        found, allowed = f"{size} bytes", f"{MAX_VALUES} bytes"
        text = "the fields are too large"
        raise InvalidInput([Problem(text, field="fields", found=found, allowed=allowed)])
    return values


def _as_field(problem: Problem) -> Problem:
    return dataclasses.replace(
        problem,
        field=problem.field and problem.field.replace("params", "fields", 1),
        message=problem.message.replace("param", "field", 1),
        allowed="no fields" if problem.allowed == "no params" else problem.allowed,
    )
