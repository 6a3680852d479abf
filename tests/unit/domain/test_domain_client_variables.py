"""The variables of clients in the `env` of a task."""

from __future__ import annotations

import pytest

from grampus.domain.client_variables import CLIENT_VARIABLES
from grampus.domain.validation.workflow import check_workflow
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task


def with_variable(name):
    return Workflow("w", (Task("a", Shell("true"), env={name: "x"}),))


@pytest.mark.parametrize("name", CLIENT_VARIABLES)
def test_a_task_may_say_where_the_api_is(name):
    assert not check_workflow(with_variable(name))
    # A released warm shim would leave the variable to the attempts after it.
    assert needed_for_task(with_variable(name).tasks[0]) == 8


def test_the_variables_of_an_attempt_stay_reserved():
    (problem,) = check_workflow(with_variable("GRAMPUS_RUN"))
    assert "GRAMPUS_SERVER" in problem.allowed
