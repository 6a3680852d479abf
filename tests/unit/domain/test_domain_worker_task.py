"""What a worker gets of the definition of a task, and which workers can read it."""

from __future__ import annotations

from grampus.domain import worker_task
from grampus.domain.required_version import Feature
from grampus.domain.worker_task import for_worker, needed_definitions
from grampus.domain.workflow import Shell, Task

RULED = Task(
    "publish",
    Shell("publish"),
    after=("plan",),
    either=(("train", "reuse"),),
    optional=True,
    when="{{ params.live }}",
)


def test_a_worker_does_not_get_the_rules_for_the_start() -> None:
    assert for_worker(RULED) == Task("publish", Shell("publish"), after=("plan", "reuse", "train"))


def test_a_plain_task_reaches_its_worker_unchanged() -> None:
    plain = Task("a", Shell("x"), after=("b",), slots=2)
    assert for_worker(plain) == plain


def test_a_task_needs_the_version_of_the_newest_thing_that_its_worker_reads(monkeypatch) -> None:
    features = (
        Feature(17, "Task.slots", "slots", lambda workflow: workflow.tasks[0].slots > 1),
        Feature(18, "Task.optional", "optional", lambda workflow: workflow.tasks[0].optional),
    )
    monkeypatch.setattr(worker_task, "NEW_FEATURES", features)
    assert needed_definitions(RULED) == 0
    assert needed_definitions(Task("a", Shell("x"), slots=2, optional=True)) == 17
