"""What the raise to apply version 16 makes of the definitions that earlier releases have stored."""

import msgspec
import pytest
from msgspec.structs import replace

from grampus.api.definitions.dropped_options import describe_dropped_options
from grampus.api.definitions.schedule_changes import describe_schedule_changes
from grampus.api.deployments.differences import definition_diff
from grampus.domain.health.work_rules import judge_held
from grampus.domain.previous_release import with_marks
from grampus.domain.workflow import (
    RESULT_CALL,
    Airflow,
    DatasetWrite,
    Param,
    Python,
    Schedule,
    Service,
    Shell,
    StartWorkflow,
    Task,
    Wait,
    Workflow,
)
from grampus.ledger.backfills.commands import StartBackfill
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.health.queries import read_held
from grampus.ledger.migrations.definitions import convert
from grampus.ledger.runs.commands import ApplyWorkflow2, SubmitRun, pack_definition
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.work.dated_reads import find_dated_reads
from grampus.ledger.topics.commands import FireEvent, PublishEvent, SettleEvents
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml
from tests.support.worlds import deadline_world
from tests.support.worlds.datasets_site import change, reader, writer
from tests.support.worlds.table_site import TODAY, TableSite, reads, writes
from tests.support.worlds.waiting_world import waiting
from tests.unit.ledger.test_every_tick import EXACT, Site, cron, per

PLAIN = Task("a", Shell("true"))
LATEST = reads(dataset="sales@latest")
DAILY = Schedule(cron="0 0 * * *", paused=True)


def upgrade(site):
    """Everything that is published so far counts as from before 0.8."""
    sql = "INSERT INTO earlier_version SELECT name, max(version) FROM workflow_version GROUP BY 1"
    site.ledger.database.execute(sql)
    site.do(RaiseVersion(site.now, 16))


def converted(*tasks, **options):
    return convert(Workflow("w", tasks, **options).content(), is_before_08=True)


def publish_with_marks(site, workflow):
    packed = pack_definition(with_marks(workflow.content()))
    return site.do(ApplyWorkflow2(site.now, workflow.name, 15, packed))


def stored(site, name, version=1):
    sql = "SELECT content FROM workflow_version WHERE name = ? AND version = ?"
    return site.ledger.database.value(sql, (name, version))


@pytest.fixture
def site():
    return TableSite(version=15)


@pytest.fixture
def dates(monkeypatch):
    monkeypatch.setattr(deadline_world, "newest", lambda: 15)
    return Site(monkeypatch)


OF_TODAY = Workflow(
    "w",
    (writes(TODAY), LATEST, Task("ready", Wait(after="load", period="yesterday"))),
    schedules={"daily": DAILY, "monthly": per("month"), "hook": Schedule(event="hook/a")},
)


def test_a_version_of_the_last_release_only_loses_its_marks(site):
    publish_with_marks(site, OF_TODAY)
    assert site.queries().workflow("w").definition == OF_TODAY
    site.do(RaiseVersion(site.now, 16))
    assert stored(site, "w") == OF_TODAY.content()
    again = ApplyWorkflow2(site.now, "w", 15, pack_definition(OF_TODAY.content()))
    assert site.do(again) == (1, False)


def test_a_definition_that_was_proposed_before_the_raise_is_stored_without_marks():
    site = TableSite()
    publish_with_marks(site, OF_TODAY)
    assert stored(site, "w") == OF_TODAY.content()


def test_a_definition_that_is_published_after_the_raise_is_not_converted(site):
    upgrade(site)
    site.publish("w", *OF_TODAY.tasks, schedules=OF_TODAY.schedules)
    assert site.queries().workflow("w").definition == OF_TODAY


@pytest.mark.parametrize("is_raised", [False, True])
def test_an_old_schedule_still_skips(dates, is_raised):
    dates.add("load", cron(), EXACT)
    if is_raised:
        upgrade(dates)
    dates.outage("11-21T07:00")
    assert dates.ticks() == ["21 06:00"]
    dates.until("11-21T19:00")
    assert dates.ticks() == ["21 06:00"]


def test_explicit_choices_and_dags_keep_their_schedules():
    chosen = replace(DAILY, overlap="queue", missed="all")
    assert converted(PLAIN, schedule=chosen).schedule == chosen
    assert converted(PLAIN, schedule=DAILY, airflow_rules=3).schedule == DAILY
    hourly = converted(PLAIN, schedules={"x": Schedule(every=3_600_000)}).schedules["x"]
    assert (hourly.overlap, hourly.missed) == ("skip", "latest")


@pytest.mark.parametrize(("tick", "is_newest"), [(None, True), ("all", False)])
def test_an_old_wait_for_a_period_needs_only_the_newest_runs(tick, is_newest):
    wait, _ = converted(*waiting("load", tick, period="yesterday")).tasks
    assert wait.action.newest == is_newest


def test_a_plan_names_the_options_that_a_deployment_drops(site):
    tasks = writes(TODAY), Task("ready", Wait(after="other", period="yesterday"))
    site.publish("w", *tasks, schedule=DAILY)
    upgrade(site)

    def plan(new):
        return " ".join(describe_schedule_changes(site.queries(), new, site.now, 1))

    said = plan(Workflow("w", tasks, schedule=DAILY))
    for option in ("overlap: skip", "missed: latest", "newest", "sales@latest", "allow_empty"):
        assert f"drops `{option}`" in said
    assert plan(site.queries().workflow("w").definition) == ""


def test_a_plan_names_the_open_port_that_a_deployment_closes():
    closed = Workflow("s", (PLAIN,), service=Service())
    exposed = replace(closed, service=Service(exposed=True))
    (note,) = describe_dropped_options(exposed, closed)
    assert "drops `exposed`" in note
    assert describe_dropped_options(exposed, exposed) == []


def test_old_writers_get_the_options_that_they_implied(site):
    site.put_some({"day=1": "first"})
    site.publish("whole", writes())
    site.publish("plain", writer())
    site.publish("plain", writer(), PLAIN)
    site.publish(
        "replacing", replace(PLAIN, writes={"sales": DatasetWrite("out", (TODAY,), replace=True)})
    )
    upgrade(site)

    def options(name, version=1):
        (key, entry), *_ = site.queries().graph(name, version).workflow.tasks[0].writes.items()
        return key, entry.allow_empty

    assert options("whole") == ("sales@latest", True)
    assert options("plain") == options("plain", 2) == ("shop", True)
    assert options("replacing") == ("sales", True)


@pytest.mark.parametrize("when", ["never", "before", "in flight"])
def test_an_old_writer_still_builds_on_the_newest_partitions_and_may_empty_them(site, when):
    site.publish("w", writes(TODAY))
    site.db.execute("INSERT INTO earlier_version VALUES ('w', 1)")
    site.play("w", 1, {"day=1": "first"})
    if when == "before":
        site.do(RaiseVersion(site.now, 16))
    run = site.play("w", 1)
    if when == "in flight":
        site.do(RaiseVersion(site.now, 16))
    texts, warnings = site.seen(run)
    assert texts == {"day=1": "first"}
    assert ("was upgraded while it ran" in warnings) == (when == "in flight")
    site.succeed(site.attempt_of(run), {"day=1": None})
    assert (site.queries().run(run).state, site.table()) == ("SUCCEEDED", {})


def test_other_caches_forget_the_unconverted_form(site):
    site.publish("w", writes(TODAY))
    cache = GraphCache()
    assert [*cache.get(site.db, "w", 1).workflow.tasks[0].writes] == ["sales"]
    upgrade(site)
    assert [*cache.definition(site.db, "w", 1).tasks[0].writes] == ["sales@latest"]


DATE = ["typed", ["value", "{{ params.date }}"], ["class", "datetime:date"]]


@pytest.mark.parametrize(
    ("value", "spec", "passes"),
    [
        (["value", "{{ params.date }}"], "", True),
        (DATE, "", True),
        (DATE, "%Y%m%d", True),
        (DATE, "%Y-%m", False),
        (["value", "{{ params.date }}"], ".7", False),
        (["sub", DATE, ["timedelta", ["value", 1], ["value", 0], ["value", 0]]], "", False),
    ],
)
def test_a_date_in_an_f_string_still_names_its_own_partition(site, value, spec, passes):
    """These are the tasks that 0.7 has added for `f"sales/day={date:SPEC}"`."""
    tree = ["at", "flow.py:7", ["format", value, ["value", spec]]]
    added = Task("report_reads", Python(RESULT_CALL, {"value": tree}, computed=("value",)))
    task = reads("day={{ tasks.report_reads.output }}", after=(added.name,))
    params = (Param("date", type="date", default="{{ tick.date }}"),)
    site.publish("report", added, task, params=params, schedule=DAILY)
    site.put_some({"day=1": "first"})
    upgrade(site)
    run = site.start("report", 1)
    (read,) = find_dated_reads(site.queries(), site.graph_of(run), run, 1)
    assert (not read.reason()) == passes


def dag(settings, *requires):
    step = Airflow("dag.py", "dag", "a", settings=settings)
    return Task("a", Shell(""), airflow=step, requires=requires)


READY = Task("ready", Wait(after="load"))
BOTH = replace(writer(), writes={"shop": "a", "stock": "b"})


@pytest.mark.parametrize(
    ("tasks", "options", "cure"),
    [
        ([PLAIN], {"schedule": per()}, "`tick.start` and `tick.end`"),
        ([PLAIN], {"schedule": Schedule(after=("load",))}, ""),
        ([dag({"airflow": 2}, "apache-airflow~=3.3.2")], {}, "Pin the versions of Airflow"),
        ([dag({"airflow": 2}, "apache-airflow==2.10.5")], {}, ""),
        ([dag({"airflow": 2, "assets": True}, "apache-airflow~=3.3.2")], {}, ""),
        ([dag({"airflow": 3}, "apache-airflow~=3.3.2")], {}, ""),
        ([writes(TODAY), LATEST], {}, "`after: [load]`"),
        ([Task("sub", StartWorkflow("load")), LATEST], {}, "`after: [sub]`"),
        ([LATEST, writes(TODAY)], {}, ""),
        ([writes(TODAY), replace(LATEST, after=("load",))], {}, ""),
        ([BOTH, replace(reader(), reads={"shop@latest": "a", "stock": "b"})], {}, ""),
        ([READY, reads(TODAY)], {}, "or read sales@latest"),
        ([READY, reads(TODAY)], {"schedule": DAILY}, ""),
        ([READY, reads(TODAY)], {"schedule": Schedule(event="a")}, "or read sales@latest"),
        ([READY, reads(TODAY)], {"schedule": Schedule(event="a", followers=True)}, ""),
        ([READY, reads()], {}, ""),
        ([READY, reads(TODAY, dataset="sales@latest")], {}, ""),
        ([Task("ready", Wait(after="load", order_only=True)), reads(TODAY)], {}, ""),
    ],
)
def test_only_what_no_option_can_say_is_held(tasks, options, cure):
    held = converted(*tasks, **options).held
    assert cure in held if cure else held == ""
    if not tasks[0].airflow:
        assert convert(with_marks(Workflow("w", tuple(tasks), **options).content())).held == ""


def test_a_read_of_a_whole_table_is_held_if_that_is_partitioned():
    content = Workflow("w", (READY, reads())).content()
    assert "sales@latest" in convert(content, partitioned={"sales"}).held


def test_a_run_in_flight_keeps_its_edges_and_a_new_one_is_refused(site):
    site.publish("w", writer(), replace(reader(), reads={"shop@latest": "in"}))
    site.put("seed")
    run = site.start("w", 1)
    assert len(site.attempts) == 2
    upgrade(site)
    site.end(run, change("written"))
    site.end(run)
    assert (site.queries().run(run).state, site.attempts) == ("SUCCEEDED", {})

    backfill = StartBackfill(site.now, "b", "w", "w", 1, b"{}", "all", 1, 1, 1, 1, 1, "ann")
    for command in (SubmitRun(site.now, "new", "w", 1, b"{}", "new", 0, site.now), backfill):
        refusal = site.do(command).reason
        assert "w is held since the upgrade" in refusal
        assert "`after: [load]`" in refusal


def test_the_ticks_of_a_held_workflow_are_missing_until_it_is_published_again(dates):
    emulated = replace(dag({"airflow": 2}, "apache-airflow~=3.3.2"), action=EXACT.action)
    dates.add("load", cron("0 2 * * *"), emulated)
    dates.add("other", None)
    upgrade(dates)
    dates.until("11-22T03:00")
    assert dates.ticks() == []
    assert dates.states() == {("load", "21 02:00"): "missing", ("load", "22 02:00"): "missing"}
    (condition,) = judge_held(read_held(dates.queries(), None))
    assert (condition.subject, "Pin the versions" in condition.remedy) == ("load", True)
    assert read_held(dates.queries(), ["other"]) == {}

    dates.add("load", cron("0 2 * * *"), EXACT)
    dates.until("11-23T03:00")
    assert (dates.ticks(), read_held(dates.queries(), None)) == (["23 02:00"], {})


def test_the_periods_of_a_held_follower_are_missing(dates):
    dates.add("load", cron("0 2 * * *"), EXACT)
    dates.add("summary", per())
    upgrade(dates)
    dates.nights("11-22T01:00")
    assert dates.ticks("summary") == []
    assert dates.states() == {("summary", "21 00:00"): "missing"}


def test_the_events_of_a_held_workflow_are_kept_for_a_replay(site):
    tasks = writer(), replace(reader(), reads={"shop@latest": "in"})
    site.publish("w", *tasks, schedule=Schedule(event="orders"))
    upgrade(site)
    event, _ = site.do(PublishEvent(site.now, "orders", "", b"{}"))
    fire = FireEvent(site.now, site.scheduler.epoch, "w", 1, event, "r", b"{}", "run", "")
    assert site.do(fire) == "failed"

    site.publish("w", PLAIN, schedule=Schedule(event="orders"))
    assert site.do(SettleEvents(site.now, "w", event, event, False, "ann")) == [event]
    assert site.do(replace(fire, at=site.now, version=2)) == "run"


def test_a_diff_and_a_plan_show_the_hold_that_a_deployment_ends():
    new = Workflow("w", (PLAIN,), schedule=per())
    held = convert(new.content())
    assert "-# w is held since the upgrade" in definition_diff(held, new)
    assert read_yaml(dump(held), "w.yaml")[0][0].workflow.held == ""
    (note,) = describe_dropped_options(held, new)
    assert note.startswith("w is no longer held")
    assert "run its last date again" in note


def test_a_rollback_to_a_held_version_is_held_too(site):
    site.publish("w", PLAIN, schedule=per())
    upgrade(site)
    site.publish("w", PLAIN)
    old = site.queries().workflow("w", 1).definition
    assert site.do(ApplyWorkflow2(site.now, "w", 16, pack_definition(old.content()))) == (3, True)
    assert [*read_held(site.queries(), ["w"])] == ["w"]
    assert msgspec.json.decode(stored(site, "w", 3))["held"] == old.held
