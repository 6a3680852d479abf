"""Converts the option `update` of a service: how its replicas are replaced, and in which steps."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from grampus.domain.workflow import StepwiseUpdate
from grampus.sdk.tracing.field_reader import Convert, FieldReader, duration, integer, integers, text

_PERCENTAGE = re.compile(r"([0-9]{1,3}(?:\.[0-9]{1,4})?) ?%\Z")
_MULTIPLE = re.compile(r"([0-9]{1,4}(?:\.[0-9]{1,4})?) ?x\Z")


def percentage(value: Any) -> float | None:
    """Returns the share that a percentage is, such as 0.01 for `1%`. None for `none`."""
    found = _PERCENTAGE.match(value) if isinstance(value, str) else None
    if found is None and value not in ("none", False):
        raise ValueError("a percentage such as 1%, or none")
    return None if found is None else round(float(found[1]) / 100, 6)


def _share_or_all(value: Any) -> float:
    share = percentage(value)
    return 1.0 if share is None else share


def multiple(value: Any) -> float | None:
    """Returns 1.5 for `1.5x`. None for `none`."""
    found = _MULTIPLE.match(value) if isinstance(value, str) else None
    if found is None and value not in ("none", False):
        raise ValueError("a multiple of the live version's, such as 1.5x, or none")
    return None if found is None else float(found[1])


def switch(value: Any) -> bool:
    if not isinstance(value, bool) and value != "none":
        raise ValueError("true or false")
    return value is True


_STEPS: dict[str, Convert] = {"steps": integers, "each": duration, "least": integer}
_UPDATE: dict[str, Convert] = {
    "surge": integer, "ready_within": duration, **_STEPS, "gates": lambda value: value,
}  # fmt: skip
#: These gates also apply to an update without steps.
_GENERAL_GATES: dict[str, Convert] = {
    "answers": switch,
    "compare": switch,
    "disagreement": _share_or_all,
    "workflow": text,
}
_GATES: dict[str, Convert] = {"errors": percentage, "p99": multiple, **_GENERAL_GATES}


def read_update(reader: FieldReader, raw: object) -> tuple[dict[str, Any], StepwiseUpdate | None]:
    """Returns the fields of `update` that concern all updates, and its steps if it has some."""
    found = reader.read_mapping(raw, "update", ", ".join(_UPDATE))
    done = reader.read_fields(found, "update", _UPDATE)
    gates = done.pop("gates", None)
    steps = {name: done.pop(name) for name in _STEPS if name in done}
    if gates is not None:
        gates = reader.read_mapping(gates, "update.gates", ", ".join(_GATES))
        steps |= reader.read_fields(gates, "update.gates", _GATES)
    general = {name: steps.pop(name) for name in _GENERAL_GATES if name in steps}
    done |= general
    has_steps = bool(steps) if general else any(name in found for name in (*_STEPS, "gates"))
    return done, StepwiseUpdate(**steps) if has_steps else None


def write_steps(update: StepwiseUpdate, changed: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the fields of YAML for the steps of an update. `changed` are those that differ from
    the defaults."""
    found = {"steps": list(update.steps), **changed}
    gates: dict[str, str] = {}
    for name, factor, unit in (("errors", 100, "%"), ("p99", 1, "x")):
        if name in found:
            value = found.pop(name)
            gates[name] = "none" if value is None else f"{round(value * factor, 4):g}{unit}"
    return {**found, "gates": gates} if gates else found
