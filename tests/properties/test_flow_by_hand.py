"""Users cancel single tasks and set their states, at any moment of random graphs, also plain ones.

Whatever they do, the run ends, and all other tasks end as the table says. New rounds keep what was
set by hand.
"""

from __future__ import annotations

from random import Random

import pytest
from msgspec import structs

from grampus.domain.run import FINAL_TASK, RunState, TaskState, Value
from grampus.domain.workflow import Task
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import Refusal, RetryRun
from grampus.ledger.runs.flow_commands import CancelTask, SetTask
from tests.properties.test_flow_rules import GO, SKIP, Fate, Game, by_table, draw

SEEDS = 60
STATES = (TaskState.SUCCEEDED, TaskState.SKIPPED, TaskState.FAILED)
#: Marks of tasks that users have set.
BY_HAND = ("hand", "edit")


def plain(tasks: list[Task]) -> list[Task]:
    """The same tasks with their plain edges only."""
    return [
        structs.replace(
            task, either=(), failed=(), ended=(), cleanup=None, optional=False, when=None
        )
        for task in tasks
    ]


class GameByHand(Game):
    """`disturb` is one decision of a user about one task."""

    def disturb(self, how: str) -> None:
        now, name = self.world.now, self.rng.choice(self.workflow.tasks).name
        before = self.rows()[self.rules.tasks.index(self.task(name))].state
        if how == "cancel":
            (answer,) = self.world.propose(CancelTask(now, "r", name, "ann"))
            assert isinstance(answer, Refusal) == (before in FINAL_TASK - {TaskState.CANCELLED})
            return
        state = self.rng.choice(STATES)
        (answer,) = self.world.propose(SetTask(now, "r", name, state, None, "ann"))
        assert isinstance(answer, Refusal) == (before not in ("WAITING", "READY", "RETRYING"))

    def on_started(self, index: int) -> None:
        # Who sets a task that was cleaned up says that it is there again.
        self.removed -= {x for x, row in enumerate(self.rows()) if row.mark in BY_HAND}
        super().on_started(index)

    def task(self, name: str) -> Task:
        return next(task for task in self.workflow.tasks if task.name == name)

    def check_others(self) -> None:
        """Compares all tasks that no user has touched with the table."""
        rows, rules = self.rows(), self.rules
        failed = any(rules.breaks(i, TaskState(row.state)) for i, row in enumerate(rows))
        assert self.state() == ("FAILED" if failed else "SUCCEEDED"), rows
        stopped = failed and self.workflow.on_failure == "stop"
        for index, row in enumerate(rows):
            if row.mark in BY_HAND or row.state == "CANCELLED":
                continue
            verdict, when = by_table(rules, index, rows), self.fates[index].when
            if verdict == GO and not when:
                verdict = "FAILED" if when is None else SKIP
            if stopped and not row.started and row.mark != "rule" and index not in rules.handlers:
                continue  # The stop has skipped it before all tasks before it had ended.
            assert row.started if verdict == GO else row.state == verdict, (index, verdict, rows)


@pytest.mark.parametrize(
    "chunk", [0, *(pytest.param(n, marks=pytest.mark.more_seeds) for n in range(1, 8))]
)
def test_the_rest_ends_as_the_table_says(chunk: int) -> None:
    for seed in range(chunk * SEEDS, (chunk + 1) * SEEDS):
        rng = Random(f"by hand {seed}")
        tasks, fates = draw(rng)
        if seed % 3 == 0:
            tasks, fates = plain(tasks), [Fate(fate.tries) for fate in fates]
        game = GameByHand(rng, tasks, fates, rng.choice(["stop", "continue"]))
        try:
            game.play(rng.choice(["cancel", "set", "set"]), rng.randrange(8))
            game.check_others()
            edit_and_retry(game)
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error
        replayed = Ledger(None)
        for index, entry in enumerate(game.world.log, start=1):
            replayed.apply(index, 1, entry)
        assert replayed.checksum() == game.world.ledger.checksum()


def edit_and_retry(game: GameByHand) -> None:
    """Sets a task of the finished run, and starts a new round in which all attempts succeed."""
    world, rng = game.world, game.rng
    edited, state = rng.randrange(len(game.workflow.tasks)), rng.choice(STATES)
    name, value = game.workflow.tasks[edited].name, Value("json", b"3", None, 1)
    output = value if state == TaskState.SUCCEEDED else None
    assert world.propose(SetTask(world.now, "r", name, state, output, "ann")) == [state]
    before, ended = game.rows(), game.state()
    named = rng.choice(["", "", rng.choice(game.workflow.tasks).name])
    (answer,) = world.propose(RetryRun(world.now, "r", named, "ann"))
    if isinstance(answer, Refusal):
        assert not named
        assert ended == RunState.SUCCEEDED or "has set" in answer.reason, answer
        return
    reset = {index for index, task in enumerate(game.workflow.tasks) if task.name in answer[1]}
    for index in reset:
        game.fates[index] = Fate(when=game.fates[index].when is not False)
        game.tries[index] = 0
    game.play()
    game.check_others()
    for index, (old, new) in enumerate(zip(before, game.rows(), strict=True)):
        if old.mark in BY_HAND and game.workflow.tasks[index].name != named:
            assert (new.state, new.mark) == (old.state, "hand"), "a decision of a user is forgotten"
    broken = any(row.mark in BY_HAND and row.state == "FAILED" for row in game.rows())
    assert broken or game.state() == RunState.SUCCEEDED, "all succeeds, and the round fails"
