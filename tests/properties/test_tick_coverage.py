"""In any history, windows meet, and `tick.covered` is what a list of all successes gives."""

import random
from datetime import UTC, datetime

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from grampus.domain.workflow import Schedule
from grampus.ledger.runs.commands import PauseSchedule, Retain
from tests.support.examples import examples
from tests.support.worlds.coverage_world import CATCHING_UP, Loads
from tests.support.worlds.deadline_world import HOUR
from tests.support.worlds.waiting_world import LOAD, at

SCHEDULES = (
    at(2),
    at(5, overlap="skip"),
    at(2, tz="Asia/Tokyo"),
    Schedule(every=7 * HOUR, overlap="allow"),
    Schedule("0 */12 * * *", overlap="skip"),
)
MOVES = 4 * ["next_tick", "succeed"] + 2 * ["change", "fail", "rerun"]
MOVES += ["retry", "pause", "rename", "retain", "without_tick"]


class History:
    def __init__(self, world, chance):
        self.world, self.chance = world, chance
        self.starts = {}  # The start of each planned tick's window.
        self.beginnings = {}  # The same, for ticks that had no earlier run.
        self.successes = []  # Their ticks, and where they loaded from.
        self.runs = {}  # The tick, or None, and `tick.covered`, or None.
        self.active, self.failed = [], []
        self.change()
        self.next_tick()

    def expected(self, tick):
        first = max((each for each in self.beginnings if each < tick), default=None)
        if first is None:
            return None
        reach = self.beginnings[first]
        for end, start in sorted(self.successes):
            if first <= end < tick and start <= reach:
                reach = end
        return reach

    def started(self, run, tick):
        covered = self.expected(tick or self.world.queries().run(run).tick)
        if covered is None:
            covered = self.beginnings[tick] = self.starts[tick]
        self.runs[run] = tick, covered if self.task is CATCHING_UP else None
        self.active.append(run)

    def check(self):
        for run in self.active:
            tick, covered = self.runs[run]
            assert self.world.covered(run) == covered
            assert tick is None or self.world.start_of(run) == self.starts[tick]

    def schedule(self):
        return self.world.queries().schedules_of(self.world.name)[0]

    def change(self, **more):
        self.task = self.chance.choice([CATCHING_UP, CATCHING_UP, LOAD])
        name, schedule = self.chance.choice(["", "", "a", "b"]), self.chance.choice(SCHEDULES)
        self.world.plan_by({name: schedule} if name else schedule, self.task, **more)

    def make_room(self):
        """A workflow that loads from `tick.covered` runs once at a time."""
        while self.task is CATCHING_UP and self.active:
            self.chance.choice([self.succeed, self.fail])()

    def next_tick(self):
        self.make_room()
        tick = self.schedule().next_tick
        self.world.go(tick + 1, 99 * HOUR)
        run = self.schedule().last.run
        self.starts[tick] = max(self.starts, default=None) or self.world.start_of(run)
        if run:
            self.started(run, tick)

    def take(self, runs):
        return runs and runs.pop(self.chance.randrange(len(runs)))

    def succeed(self):
        if run := self.take(self.active):
            self.world.end_run(run)
            tick, covered = self.runs[run]
            if tick:
                self.successes.append((tick, covered or self.starts[tick]))

    def fail(self):
        if run := self.take(self.active):
            self.world.fail(run)
            self.failed.append(run)

    def retry(self):
        self.make_room()
        if (run := self.take(self.failed)) and not self.is_covered(self.runs[run][0]):
            self.world.retry(run)
            self.active.append(run)

    def rerun(self):
        self.make_room()
        tick = self.chance.choice(list(self.starts))
        if not self.is_covered(tick):
            when = datetime.fromtimestamp(tick / 1000, UTC).isoformat()
            self.started(self.world.by_hand(when), tick)

    def is_covered(self, tick):
        """Any other date has to be able to run again."""
        loads = [*self.successes, *(self.runs[run] for run in self.active)]
        return any(tick and end and since and since < tick < end for end, since in loads)

    def without_tick(self):
        self.make_room()
        self.started(self.world.by_hand(), None)

    def pause(self):
        self.world.do(PauseSchedule(self.world.now, self.schedule().workflow, True, "ann"))
        self.next_tick()
        self.world.do(PauseSchedule(self.world.now, self.schedule().workflow, False, "ann"))

    def rename(self):
        old, self.world.name = self.world.name, self.world.name + "x"
        self.change(renamed_from=old)
        while self.active:
            self.succeed()
        self.failed.clear()

    def retain(self):
        self.world.do(Retain(self.world.now, self.world.now + 1, 100))
        self.failed.clear()


@settings(max_examples=examples(30), deadline=None)
@given(st.integers(0, 2**32))
def test_windows_and_coverage_follow_the_model(seed):
    chance = random.Random(seed)
    with pytest.MonkeyPatch.context() as patch:
        history = History(Loads(patch), chance)
        for move in chance.choices(MOVES, k=40):
            getattr(history, move)()
            history.check()
