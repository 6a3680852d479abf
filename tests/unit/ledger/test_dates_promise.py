"""After any history, one repair gives the tables of a fresh run, and until then no wrong date looks
done. Generated histories drive the real ledger, scheduler and API."""

from __future__ import annotations

import random
from collections import defaultdict
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.examples import examples
from tests.support.worlds.pipeline_worker import Worker, as_rows, as_text
from tests.support.worlds.pipelines import (
    DAY,
    LIVE,
    SHAPES,
    STAR,
    WHOLE,
    Source,
    day,
    exported_lookback,
    fresh_run,
    last_days,
    own_day,
)
from tests.support.worlds.whole_leader import Refused, whole_leader

#: The workflows go live in the evening before this day.
FIRST_DAY = datetime(2026, 3, 4, tzinfo=UTC)
DAYS = 6
UNLOADED = ("running", "waiting", "failed", "missing")


def ms(moment):
    return round(moment.timestamp() * 1000)


class History:
    def __init__(self, site, flows, seed):
        self.site, self.flows, self.random = site, flows, random.Random(seed)
        self.source = Source()
        self.worker = Worker(site, flows, self.source)
        self.loads = [flow for flow in flows if not flow.steps[0].reads]
        self.is_live = LIVE in self.loads[0].steps
        #: The ticks that each workflow has to have.
        self.dates = defaultdict(set)
        #: The corrections that no run has loaded yet.
        self.unseen = set()
        for flow in flows:
            for text in flow.files():
                site.apply(text)

    def play(self):
        past_at = self.random.choice([None, None, self.random.randrange(DAYS)])
        for number in range(DAYS):
            today = FIRST_DAY + number * DAY
            self.pass_day(today, is_down=self.random.random() < 0.15)
            if number == past_at:
                self.backfill_past()
            for _ in range(3):
                self.work(steps=self.random.choice([0, 1, 3, 20]), failures=0.15)
                self.check_done_dates()
                action = self.random.choice(self.actions())
                print(f"{today:%m-%d}: {action.__name__}, after {len(self.worker.ended)} attempts")
                action()
                self.check_done_dates()
        self.repair()
        self.check_all()
        if self.loads[0].steps[0].make is exported_lookback:
            return  # Each export changes the days before it, so no night is quiet.
        self.worker.ended.clear()
        self.pass_day(today + DAY, is_quiet=True)
        self.check_all()
        assert all(tick >= today for _, tick in self.worker.ended)

    def actions(self):
        usual = [self.correct, self.retry, self.run_by_hand, self.backfill, self.site.elect]
        return [*usual, *usual, self.put, self.undo, self.accept, self.start_repair, self.site.tidy]

    # -- time and workers

    def pass_day(self, today, is_down=False, is_quiet=False):
        if self.is_live and not is_quiet:  # A late file, which tonight's load will find.
            self.source.changes[self.random.choice(last_days(today, 3)).date()] += 1
        if is_down:
            self.site.kill()
        for hours in sorted({each for flow in self.flows for each in flow.hours}):
            tick = today + timedelta(hours=hours)
            self.site.wait((ms(tick) - self.site.now) / 1000)
            self.site.wait(1)
            for flow in self.flows:
                if hours in flow.hours:
                    self.add_date(flow, tick)
            if is_quiet:
                self.work()
            elif not is_down:
                self.work(steps=self.random.choice([0, 2, 20]), failures=0.15)
        if is_down:
            self.site.wait(3600)
            self.site.elect()

    def add_date(self, flow, tick):
        """A summary's day is due once the tick that closes it is."""
        is_summary = "per" in flow.schedule
        if not is_summary or tick > FIRST_DAY:
            self.dates[flow.name].add(tick - DAY if is_summary else tick)

    def work(self, steps=2000, failures=0.0):
        """Ends attempts in any order, until the leader starts no more."""
        for _ in range(steps):
            for _ in range(3):
                if not self.site.attempts:
                    self.site.wait(2)
            if not self.site.attempts:
                return
            key = self.random.choice(sorted(self.site.attempts))
            if self.random.random() < failures:
                self.worker.fail(key)
            else:
                self.worker.finish(key)
        assert steps < 2000, "the runs don't end"

    # -- what users do

    def some_date(self, flows):
        dates = [(flow, tick) for flow in flows for tick in sorted(self.dates[flow.name])]
        return self.random.choice(dates)

    def start(self, flow, tick):
        return self.site.ask("POST", "/runs", {"workflow": flow.name, "tick": tick.isoformat()})

    def correct(self):
        _, chosen = self.some_date(self.loads)
        self.source.changes[chosen.date()] += 1
        for flow in self.loads:
            for tick in sorted(self.dates[flow.name]):
                if tick.date() == chosen.date():
                    self.start(flow, tick)
                    self.unseen.add((flow.name, tick))

    def run_by_hand(self):
        self.start(*self.some_date(self.flows))

    def retry(self):
        sql = "SELECT id FROM run WHERE state = 'FAILED' AND workflow NOT LIKE '%_inner'"
        if failed := self.site.db.query(sql + " ORDER BY seq"):
            with suppress(Refused):  # Its date may have succeeded since.
                self.site.ask("POST", f"/runs/{self.random.choice(failed)[0]}/retry", {})

    def backfill(self):
        flow, tick = self.some_date(self.flows)
        with suppress(Refused):  # Another backfill may have these dates.
            self.start_backfill(flow, tick, min(tick + 3 * DAY, max(self.dates[flow.name])), "all")

    def backfill_past(self):
        """A follower's backfill only takes dates that its upstream has, or is going to have."""
        flows = self.random.sample(self.flows, len(self.flows))
        for flow in sorted(flows, key=lambda flow: "after" in flow.schedule):
            days = last_days(FIRST_DAY - DAY, 3)
            ticks = [each + timedelta(hours=x) for each in days for x in flow.hours]
            self.start_backfill(flow, ticks[0], ticks[-1], "missing")
            self.dates[flow.name].update(ticks)

    def start_backfill(self, flow, first, last, only):
        body = {"workflow": flow.name, "first": first.isoformat(), "last": last.isoformat()}
        order = {"reverse": self.random.random() < 0.5, "max_parallel": self.random.choice([1, 4])}
        self.site.ask("POST", "/backfills", body | order | {"only": only})

    def settled_day(self):
        """Repairs all, and returns a date of a plain load, if this shape has one."""
        step = self.loads[0].steps[0]
        if step.make is not own_day or not step.replace or step.options:
            return None
        self.repair()
        return self.some_date(self.loads)

    def put(self):
        if date := self.settled_day():
            tick = date[1]
            self.source.changes[tick.date()] += 1
            self.site.put_some({day(tick): as_text(self.source.rows(tick))})

    def undo(self):
        """A run loads a wrong file, and others may use its rows before it is undone."""
        if date := self.settled_day():
            self.source.changes[date[1].date()] += 1
            run = self.start(*date)["id"]
            self.work()
            self.source.changes[date[1].date()] -= 1
            self.site.undo(run)

    def accept(self):
        """A date runs again with the same result, so accepting its dependents is right."""
        if date := self.settled_day():
            self.start(*date)
            self.work()
            self.site.ask("POST", "/backfills:accept", {"workflow": "load", "dependents": True})
            self.check_all()

    def start_repair(self):
        for flow in self.loads:
            body = {"workflow": flow.name, "only": "outdated", "dependents": True}
            try:
                self.site.ask("POST", "/backfills", body)
            except Refused as error:
                if "is failed, missing or outdated" not in str(error):
                    raise

    def repair(self):
        self.work()
        self.start_repair()
        self.work(steps=self.random.choice([0, 2, 5]))
        self.site.elect()
        self.work()

    # -- the promise

    def states(self):
        """Returns the state of each due date, as the API shows it."""
        found = {(name, tick): "done" for name, ticks in self.dates.items() for tick in ticks}
        for date in self.site.ask("GET", "/dates", limit=1000)["unfinished"]:
            found[date["schedule"], datetime.fromisoformat(date["tick"])] = date["state"]
        return found

    def wrong_dates(self):
        """Returns what differs from a fresh run, by the date that has to write it."""
        tables, writers = fresh_run(self.flows, self.dates, self.source)
        wrong = {}
        for step in {step.table: step for flow in self.flows for step in flow.steps}.values():
            if step.writes is WHOLE:
                stored = {"": latest[1]} if (latest := self.site.latest(step.table)) else {}
            else:
                stored = self.site.table(dataset=step.table)
            for name in {*stored, *tables[step.table]}:
                rows, right = as_rows(stored.get(name, "")), tables[step.table].get(name, ())
                if rows != right:
                    writer = writers.get((step.table, name), (step.table, name))
                    wrong[writer] = f"{step.table}/{name} has {rows}, and not {right}"
        return wrong

    def check_done_dates(self):
        states = self.states()
        self.unseen = {date for date in self.unseen if states.get(date) in UNLOADED}
        # Nobody knows what else a run will change, if it names no days or finds late rows.
        if self.is_live and self.unseen:
            return
        if self.loads[0].steps[0].writes is STAR:
            if any(state != "done" for (name, _), state in states.items() if name == "load"):
                return
        hidden = {date: x for date, x in self.wrong_dates().items() if states.get(date) == "done"}
        assert not hidden, f"wrong dates look done: {[*hidden.values()]}"

    def check_all(self):
        dates = self.site.ask("GET", "/dates")["unfinished"]
        assert not dates, [f"{x['schedule']} {x['tick']} {x['state']}: {x['why']}" for x in dates]
        assert self.wrong_dates() == {}


#: These have found faults.
REGRESSIONS = [("snapshot", 2), ("atomic run", 2)]
HISTORIES = [(shape, seed) for shape in SHAPES for seed in range(examples(1))]


@pytest.mark.rotates("shape", "seed", every=7)
@pytest.mark.parametrize(("shape", "seed"), dict.fromkeys([*HISTORIES, *REGRESSIONS]))
def test_one_repair_makes_every_date_right(shape, seed, tmp_path):
    with whole_leader(ms(FIRST_DAY - timedelta(hours=1)), tmp_path) as site:
        try:
            History(site, SHAPES[shape], f"{shape} {seed}").play()
        except AssertionError:
            print(*site.describe_runs(), *site.ask("GET", "/dates")["unfinished"], sep="\n")
            raise
