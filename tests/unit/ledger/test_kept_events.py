"""An event gets one run, is dropped by a rule, or stays for a replay. Its group keeps its order."""

import json
import random
from collections import defaultdict

import pytest

from grampus.domain.schedules.event_schedule import decide_start
from grampus.domain.workflow import Param, Schedule, Shell, Task, Workflow
from grampus.ids import run_id_of_key
from grampus.ledger.apply_versions import OLDEST_APPLIED
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    CancelRun,
    PauseSchedule,
    Refusal,
    Retain,
    pack_definition,
)
from grampus.ledger.topics import kept_events, publishing
from grampus.ledger.topics.commands import FireEvent, FireInGroup, PublishEvent, SettleEvents
from grampus.ledger.topics.queries import next_events, read_kept_range
from tests.unit.ledger.test_ledger_topics import Orders

BY = "{{ event.customer }}"


def run_of(event):
    return run_id_of_key(f"event:w:{event}")


class Shop(Orders):
    def __init__(self, overlap="queue", by=BY, version=None):
        super().__init__(version=version)
        self.overlap, self.by, self.query = overlap, by, self.ledger.database.query
        self.deploy()

    def deploy(self, is_broken=False, topic="hook/orders"):
        schedule = Schedule(
            event=topic, overlap=self.overlap, overlap_by=self.by, where="{{ event.total > 0 }}",
            params={"total": "{{ event.totl }}" if is_broken else "{{ event.total }}"},
        )  # fmt: skip
        tasks, params = (Task("a", Shell("true")),), (Param("total", "int"),)
        flow = Workflow("w", tasks, params=params, schedule=schedule)
        self.do(ApplyWorkflow2(10, "w", 13, pack_definition(flow.content())))

    def order(self, customer="ann", total=1):
        data = json.dumps({"customer": customer, "total": total}).encode()
        answer = self.do(PublishEvent(20, "hook/orders", "", data))
        return None if isinstance(answer, Refusal) else answer[0]

    def evaluate(self):
        """Returns what the leader would propose."""
        commands = []
        for each in next_events(self.queries, "w", 50):
            start = decide_start(each.schedule, each.params, json.loads(each.data), 20)
            params = start.params and json.dumps(start.params).encode()
            fire = FireEvent(
                30, self.epoch, "w", each.version, each.event, run_of(each.event), params,
                start.outcome, start.reason,
            )  # fmt: skip
            commands.append(FireInGroup(30, start.group, fire) if start.group else fire)
        return commands

    def lead(self):
        for _ in range(200):
            if not (commands := self.evaluate()):
                return
            self.do(*commands)
        raise AssertionError("the leader doesn't come to rest")

    def pause(self, is_paused=True):
        self.do(PauseSchedule(25, "w", is_paused, "ann"))

    def settle(self, discards=False, event=None):
        return self.do(SettleEvents(40, "w", event or 0, event or 10**9, discards, "ann"))

    def finish(self, event):
        self.do(CancelRun(50, run_of(event), "ann"))

    def started(self, condition="TRUE"):
        rows = self.query(f"SELECT request FROM run WHERE {condition} ORDER BY seq")
        return [int(request.split(":")[2]) for (request,) in rows]

    def kept(self):
        kept = sorted(each.event for each in self.queries.event_starts("w", 999) if each.kept)
        assert self.queries.schedule("w").kept == len(kept)
        return kept


class Customer:
    """The plain model of one group."""

    def __init__(self, overlap):
        self.overlap, self.line, self.kept, self.running, self.started = overlap, [], set(), [], []

    def arrive(self, event, is_stopped):
        self.line.append(event)
        if is_stopped:
            self.kept.add(event)

    def go_on(self, is_stopped):
        while self.line and self.line[0] not in self.kept:
            if self.running and self.overlap == "queue":
                return
            if is_stopped:
                self.kept.add(self.line[0])
                return
            event = self.line.pop(0)
            if not (self.running and self.overlap == "skip"):
                self.running.append(event)
                self.started.append(event)


@pytest.mark.parametrize("overlap", ["queue", "allow", "skip"])
@pytest.mark.parametrize("seed", range(4))
def test_groups_follow_their_plain_model(overlap, seed):
    chance, shop = random.Random(seed), Shop(overlap)
    customers, owner = {name: Customer(overlap) for name in "abc"}, {}
    is_paused = is_broken = False
    for _ in range(90):
        move, name = chance.random(), chance.choice("abc")
        customer = customers[name]
        if move < 0.4:
            owner[event := shop.order(name)] = name
            customer.arrive(event, is_paused or is_broken)
        elif move < 0.45:
            shop.order(name, total=0)
        elif move < 0.7 and customer.running:
            shop.finish(customer.running.pop(0))
        elif move < 0.8:
            is_paused, is_broken = chance.random() < 0.3, chance.random() < 0.3
            shop.pause(is_paused)
            shop.deploy(is_broken)
        elif move < 0.85 and customer.kept and not (is_paused or is_broken):
            shop.settle(discards=True, event=(event := customer.kept.pop()))
            customer.line.remove(event)
        else:
            assert isinstance(shop.settle(), Refusal) == is_paused
            for each in () if is_paused or is_broken else customers.values():
                each.kept.clear()
        shop.lead()
        for name, each in customers.items():
            each.go_on(is_paused or is_broken)
            assert [event for event in shop.started() if owner[event] == name] == each.started
        assert shop.kept() == sorted(x for each in customers.values() for x in each.kept)
        assert shop.waiting_bytes() == 0


@pytest.mark.parametrize("overlap", ["queue", "latest", "cancel_old"])
@pytest.mark.parametrize("seed", range(4))
def test_late_and_repeated_commands_keep_the_order_and_lose_nothing(overlap, seed):
    chance, shop, sent, proposed = random.Random(seed), Shop(overlap), defaultdict(list), []
    for _ in range(120):
        move, active = chance.random(), shop.started("ended IS NULL")
        assert all(len(set(active) & set(events)) <= 1 for events in sent.values())
        if move < 0.3:
            sent[name := chance.choice("abc")].append(shop.order(name))
        elif move < 0.5:
            proposed = shop.evaluate()
        elif move < 0.75 and proposed:
            shop.do(*proposed[chance.random() < 0.2 :] or proposed)
        elif move < 0.88 and active:
            shop.finish(chance.choice(active))
        elif move < 0.94:
            shop.pause(chance.random() < 0.3)
        else:
            shop.settle()
    shop.pause(False)
    shop.settle()
    shop.lead()
    while active := shop.started("ended IS NULL"):
        shop.finish(active[0])
        shop.lead()
    for events in sent.values():
        ran = [event for event in shop.started() if event in events]
        assert (ran == sorted(ran), ran[-1]) == (True, events[-1])
        assert ran == events or overlap != "queue"
    assert shop.query("SELECT 1 FROM topic_event UNION SELECT 1 FROM event_group_run") == []
    assert shop.query("SELECT 1 FROM event_backlog WHERE count OR size") == []


@pytest.mark.parametrize(("overlap", "count"), [("latest", 3), ("cancel_old", 5)])
def test_a_newer_event_replaces_only_those_of_its_group(overlap, count):
    shop = Shop(overlap)
    other, first, *_, last = shop.order("bob"), *(shop.order() for _ in range(4))
    shop.lead()
    assert (first in shop.started("ended IS NULL")) == (overlap == "latest")
    shop.finish(first)
    shop.lead()
    assert (shop.started("ended IS NULL"), len(shop.started())) == ([other, last], count)


def test_without_groups_later_events_overtake_and_the_replay_knows_them():
    shop = Shop(by=None)
    first = shop.order()
    shop.deploy(topic="hook/ordrs")
    assert (shop.kept(), shop.waiting_bytes()) == ([first], 0)
    shop.deploy()
    later = shop.order()
    shop.lead()
    assert read_kept_range(shop.queries, "w", None).newer == [(later, run_of(later))]
    assert (shop.settle(), shop.settle()) == ([first], [])
    shop.lead()
    assert (shop.started(), shop.waiting_bytes()) == ([later, first], 0)


def test_a_full_backlog_refuses_senders_until_it_is_replayed(monkeypatch):
    monkeypatch.setattr(publishing, "MAX_BACKLOG_BYTES", 5_000)
    monkeypatch.setattr(kept_events, "MAX_BACKLOG_BYTES", 5_000)
    shop, events = Shop(), []
    shop.pause()
    for _ in range(7):
        events.append(shop.order())
        shop.lead()
    assert events == [*shop.kept(), None, None]
    shop.pause(False)
    assert shop.settle() == events[:5]
    assert shop.order() is not None


@pytest.mark.parametrize("is_paused", [True, False])
def test_the_previous_release_drops_kept_events_but_never_held_ones(monkeypatch, is_paused):
    monkeypatch.setattr(kept_events, "MAX_BACKLOG_BYTES", 5_000)
    monkeypatch.setattr(publishing, "MAX_WAITING_BYTES", 2_500)
    shop, events = Shop(version=OLDEST_APPLIED if is_paused else None), []
    shop.pause(is_paused)
    for _ in range(10):
        events.append(shop.order())
        shop.lead()
    dropped = [event for event, _, _, why in shop.outcomes() if "dropped" in why]
    if is_paused:
        assert (dropped, shop.kept()) == (events[:6], events[6:])
    else:
        assert (dropped, events.count(None)) == ([], 2)


def test_an_expired_event_leaves_its_reason_and_frees_its_group():
    shop = Shop()
    shop.pause()
    first = shop.order()
    shop.lead()
    shop.pause(False)
    second = shop.order()
    for before, started in [(30, []), (31, [second])]:
        shop.do(Retain(99, before, 9))
        shop.lead()
        assert shop.started() == started
    assert shop.outcomes()[0][:2] == (first, "failed")


def test_the_value_of_a_group():
    def start(**event):
        return decide_start(Schedule(event="t", overlap_by=BY), (), event, 0)

    assert start(customer=0).group == start(customer="0").group == "0"
    assert start(customer="x" * 500 + "a").group != start(customer="x" * 500 + "b").group
    for event in ({}, {"customer": None}, {"customer": ""}):
        assert start(**event).reason.startswith("overlap_by: ")
        fixed = Schedule(event="t", overlap_by="{{ event.customer | default('none', true) }}")
        assert decide_start(fixed, (), event, 0).group == "none"
