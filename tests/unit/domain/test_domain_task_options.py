"""Tests that the table of task options agrees with the places that list options by hand."""

import inspect

import grampus
from grampus.domain.required_version import NEW_FEATURES
from grampus.domain.task_options import TASK_OPTIONS
from grampus.domain.workflow import Task
from grampus.sdk.declare import TaskFunction
from grampus.sdk.tracing.field_reader import OPTIONS, cache, duration, lease

#: Fields that follow from the call, from `after=` or from `pool=`, and those of services and cells.
NO_ARGUMENT = {
    "action", "either", "failed", "ended", "map", "pools",
    "endpoint", "connections", "dynamic", "airflow", "model",
}  # fmt: skip
#: Arguments that only make sense for one call of a task.
OF_A_CALL = {"after", "when", "cleanup", "max_parallel", "max_failed", "batch"}


def keywords(function):
    found = inspect.signature(function).parameters.values()
    return {each.name for each in found if each.kind is each.KEYWORD_ONLY}


def test_each_field_of_a_task_has_a_row():
    assert set(TASK_OPTIONS) == set(Task.__struct_fields__)


def test_python_has_an_argument_for_each_option():
    assert keywords(TaskFunction.options) == set(TASK_OPTIONS) - NO_ARGUMENT
    assert keywords(grampus.task) == keywords(TaskFunction.options) - OF_A_CALL


def test_files_read_as_durations_what_the_table_calls_durations():
    read = {name for name, convert in OPTIONS.items() if convert in (duration, lease, cache)}
    assert read == {name for name, option in TASK_OPTIONS.items() if option.duration}


def test_a_definition_needs_the_apply_version_of_the_table():
    needed = {new.field: new.version for new in NEW_FEATURES if new.field.startswith("Task.")}
    new = {f"Task.{name}": each.since for name, each in TASK_OPTIONS.items() if each.since > 15}
    assert needed == new
