"""Determines which apply version a workflow definition needs.

A released server stops at a field, or at a value of a field, that it does not know. A definition
is therefore written to the ledger with the version that it needs, and only when every server
supports that version.

A new field of `Task` gets its entry in NEW_FEATURES from `task_options`. Any other new field of a
definition, and a new value of an old field (a type of params, a kind of task, a filter of
templates), needs one here, with the apply version that is not released yet.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from grampus.domain.definition.version import OLDEST_DEFINITIONS
from grampus.domain.task_options import TASK_OPTIONS, is_set
from grampus.domain.workflow import Task, Workflow


class Feature(NamedTuple):
    """A feature of definitions that the previous release doesn't know."""

    #: The apply version that introduced it.
    version: int
    #: The field as `Struct.field`, or the value as `Struct.field=value`. For expressions:
    #: `Template.call=filter` or `Template.call=type.method` for functions that they can call,
    #: `Template.root=name` for root names, and `Template.tick=name` for fields of `tick`.
    field: str
    #: Description for messages that begin with "this workflow needs".
    what: str
    used: Callable[[Workflow], bool]


def _task(field: str, what: str, used: Callable[[Task], bool], version: int) -> Feature:
    return Feature(version, f"Task.{field}", what, lambda workflow: any(map(used, workflow.tasks)))


NEW_FEATURES: tuple[Feature, ...] = (
    Feature(16, "Workflow.held", "held versions", lambda workflow: bool(workflow.held)),
    *(
        _task(name, f"`{name}`", partial(is_set, option=name), option.since)
        for name, option in TASK_OPTIONS.items()
        if option.since > OLDEST_DEFINITIONS
    ),
)


def required_apply_version(workflow: Workflow) -> int:
    """Returns the apply version that a definition needs, at least the previous release's."""
    return newest_used(NEW_FEATURES, workflow) or OLDEST_DEFINITIONS


def newest_used(features: Sequence[Feature], workflow: Workflow) -> int:
    """Returns the highest version of the `features` that a definition uses; 0 if it uses none."""
    # Several features can have the same function `used`, which is called only once.
    questions = {new.used: new.version for new in features}
    newest_first = sorted(questions.items(), key=lambda each: -each[1])
    return next((version for used, version in newest_first if used(workflow)), 0)


def describe_new_features(workflow: Workflow, known: int) -> str:
    """Describes the features that a cluster at apply version `known` lacks, as the beginning of a
    sentence."""
    newer = [new.what for new in NEW_FEATURES if new.version > known and new.used(workflow)]
    return f"this workflow needs {', '.join(dict.fromkeys(newer))}"
