"""Atomic runs, in the cases that the model doesn't generate."""

from __future__ import annotations

from importlib import import_module

import pytest

from grampus.api.definitions.atomic import find_blocking_waits
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.run import AttemptState, TaskState
from grampus.domain.workflow import StartWorkflow, Task, Wait, Workflow
from grampus.ledger.datasets.idle_turns import MAX_IDLE_MS, next_turn_expiry
from grampus.ledger.datasets.queries import has_drafts, list_replaced_drafts, read_uses
from grampus.ledger.runs.commands import (
    CancelRun,
    DeleteRun,
    RetryRun,
    SubmitRun,
    SubmitTrialPart,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import SetTask, SubmitPart
from grampus.ledger.succeeded_ticks.tick_history import TickHistory
from grampus.sdk.local import run_local
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.support.worlds.runs_book import refused
from tests.unit.ledger.test_dataset_flow import FAILED, play, retry
from tests.unit.ledger.test_ledger_dataset_runs import from_task, reasons

CHECKED = writer(), reader("check")


@pytest.fixture
def site():
    site = Site()
    site.put("old")
    site.publish("w", *CHECKED, atomic=True)
    site.publish("other", writer())
    return site


def overrule(site, run):
    site.do(
        SetTask(
            at=site.now, run=run, task="check", state=TaskState.SUCCEEDED, by="ann", output=None
        )
    )


def test_all_writes_appear_together_as_one_version_each(site):
    site.publish(
        "two",
        writer(),
        writer("b", "b", after=("load",)),
        writer("c", after=("b",)),
        reader(),
        atomic=True,
    )
    run = play(site, "two", 1, "raw")
    site.end(run, change("side", "b"))
    site.end(run, change("clean"))
    assert (site.latest(), site.latest("b"), site.given(run)) == ((1, "old"), None, ["clean"])
    site.end(run)
    assert (site.latest(), site.latest("b")) == ((2, "clean"), (1, "side"))
    assert site.kept("raw", "clean") == ["clean"]
    uses = [(x.is_draft, x.version, x.wrote) for x in read_uses(site.queries(), run)]
    assert uses == [(False, 1, 0), (False, 0, 1), (True, 2, 2), (False, 2, None)]


@pytest.mark.parametrize("in_place", [True, False])
def test_a_user_can_look_at_a_draft_and_overrule_its_check(site, in_place):
    run = play(site, "w", 1, "odd", FAILED)
    assert (site.latest(), site.latest(sender=run)) == ((1, "old"), (2, "odd"))
    overrule(site, run)
    retry(site, run) if in_place else site.rerun(run, UNFINISHED)
    assert (site.latest(), site.running()) == ((2, "odd"), [])


def test_an_overruled_check_runs_again_if_the_draft_is_dropped(site):
    run = play(site, "w", 1, "odd", FAILED)
    overrule(site, run)
    site.put("newer")
    assert "dataset shop has changed" in retry(site, run)
    assert (site.given(run), site.kept("odd")) == (["newer"], ["odd"])
    site.end(run, change("worse"))
    assert (site.given(run), site.latest()) == (["worse"], (2, "newer"))


@pytest.mark.parametrize("end", ["run deleted", "low disk", "30 failures"])
def test_replaced_drafts_stay_until_they_expire(site, end):
    run = play(site, "w", 1, "first", FAILED)
    for text, state in (("second", FAILED), ("third", AttemptState.SUCCEEDED)):
        retry(site, run, "load")
        site.end(run, change(text))
        site.end(run, state=state)
    site.expire()
    rounds = [text.partition("dataset get shop --run ")[2] for text in site.warnings(run)]
    assert rounds == list_replaced_drafts(site.queries(), run)
    assert [site.latest(sender=x)[1] for x in (*rounds, run)] == ["first", "second", "third"]
    if end == "run deleted":
        site.do(DeleteRun(site.now, run))
    elif end == "low disk":
        site.expire_all()
    else:
        for date in range(2, 31):
            play(site, "w", date, "bad", FAILED)
        assert site.kept("first", "second") == ["second"]
        play(site, "w", 31, "bad", FAILED)
    assert (site.kept("first", "second"), list_replaced_drafts(site.queries(), run)) == ([], [])


def test_a_retry_that_replaces_no_change_gets_no_warning(site):
    run = play(site, "w", 1, "old", FAILED)
    retry(site, run, "load")
    assert site.warnings(run) == []


def test_a_selected_writer_starts_from_the_base(site):
    run = play(site, "w", 1, "bad", FAILED)
    assert "a writer runs again" in retry(site, run, "load")
    assert site.given(run) == ["old"]


@pytest.mark.parametrize("tasks", [(writer(), writer("more")), (writer(map=[0, 1]),)])
def test_a_writer_is_not_retried_on_the_draft_of_a_later_one(site, tasks):
    site.publish("two", *tasks, atomic=True, on_failure="continue")
    run = play(site, "two", 1, FAILED, "later")
    retry(site, run)
    site.lead()
    assert site.given(run) == ["old"]


def test_a_rerun_takes_the_datasets_with_the_drafts(site):
    run = play(site, "w", 1, "new")
    site.do(CancelRun(site.now, run, "ann"))
    rerun, other = site.rerun(run, UNFINISHED), site.start("other", 1)
    assert (site.running(), site.given(rerun)) == ([rerun], ["new"])
    site.do(DeleteRun(site.now, run))
    site.end(rerun)
    assert site.given(other) == ["new"]


def test_a_trial_or_a_version_that_is_not_atomic_takes_no_drafts(site):
    run = play(site, "w", 1, "bad", FAILED)
    packed = pack_definition(Workflow("w", CHECKED, atomic=True).content())
    site.do(SubmitTrialPart(site.now, "t", "w", 12, packed, b"{}", "t", 0, 1, run, UNFINISHED))
    assert site.given("t") == ["old"]
    site.end("t", change("tried"))
    site.end("t")
    assert [site.latest(sender=x)[1] for x in ("", run, "t")] == ["old", "bad", "tried"]
    site.publish("w", *CHECKED)
    version = site.queries().workflow("w", None).version
    site.do(SubmitPart(site.now, "new", "w", version, b"{}", "new", 0, 1, run, UNFINISHED))
    assert (site.given("new"), site.latest(sender=run)[1]) == (["old"], "bad")
    assert (site.warnings("t"), site.warnings("new")[0].split()[-1]) == ([], run)


def test_published_writes_are_not_repeated_for_a_later_draft(site):
    site.publish("two", writer(), writer("more"), reader(), atomic=True)
    run = play(site, "two", 1, "a", "b", None)
    retry(site, run, "more")
    site.end(run, change("c"))
    site.end(run, state=FAILED)
    site.put("d")
    assert site.do(RetryRun(site.now, run, "", "ann"))[1] == ["more", "report"]


def test_readers_of_a_success_are_rerun_on_what_it_published(site):
    site.publish("two", writer(), reader("middle"), writer("more"), reader(), atomic=True)
    run = play(site, "two", 1, "a", None, "b", None)
    play(site, "two", 2, "c", None, "d", None)
    last, middle = site.rerun(run, "report"), site.rerun(run, "middle")
    assert (site.given(last), site.warnings(last)) == (["b"], [])
    assert "more comes after it" in site.warnings(middle)[0]


@pytest.mark.parametrize("is_atomic", [True, False])
@pytest.mark.parametrize("passes", [True, False])
def test_the_outermost_run_publishes_and_a_failed_sub_run_leaves_nothing(site, is_atomic, passes):
    site.publish("top", Task("sub", StartWorkflow("w"), optional=True), reader(), atomic=is_atomic)
    run, left = play(site, "top", 1), "new" if passes else "old"
    site.end(*site.running(), change("new"))
    site.end(*site.running(), **({} if passes else {"state": FAILED}))
    assert (site.given(run), site.latest()[1]) == ([left], "old" if is_atomic else left)
    site.end(run)
    assert site.latest()[1] == left


def test_a_sub_run_is_retried_through_its_atomic_parent(site):
    site.publish("inner", *CHECKED)
    site.publish("top", Task("sub", StartWorkflow("inner")), atomic=True)
    run, (child,) = play(site, "top", 1), site.running()
    site.end(child, change("odd"))
    site.end(child, state=FAILED)
    overrule(site, child)
    assert run in refused(site.do(RetryRun(site.now, child, "", "ann")), "conflict")
    retry(site, run)
    site.lead()
    assert site.latest() == (2, "odd")


@pytest.mark.parametrize("is_known", [True, False])
def test_a_wait_for_a_task_passes_when_its_run_has_published(site, is_known):
    tasks = Task("ready", Wait(after="w/load")), reader(after=("ready",))
    if is_known:
        site.publish("earlier", *tasks)
    run = play(site, "w", 1, "new")
    site.publish("mail", *tasks)
    mail, definition = play(site, "mail", 1), site.queries().graph("w", 1).workflow
    assert site.running() == [run]
    assert TickHistory(site.queries(), definition, "load").lacking(1) == ["w"]
    site.end(run)
    site.lead()
    assert site.given(mail) == ["new"]


def test_a_period_counts_a_task_when_its_run_has_published(site):
    site.publish("weekly", Task("ready", Wait(after="w/load", period="last_week")))
    run, sql = play(site, "w", 1, "new"), "SELECT state FROM period_run WHERE name = 'w/load'"
    assert site.ledger.database.value(sql) == "active"
    site.end(run)
    assert site.ledger.database.value(sql) == "done"


def test_it_publishes_when_a_sub_run_with_a_turn_ends_last(site):
    site.publish("inner", writer(), writer("more"))
    site.publish("top", Task("sub", StartWorkflow("inner")), atomic=True)
    play(site, "top", 1)
    for text in "ab":
        site.end(*site.running(), change(text))
    assert site.latest() == (2, "b")


def test_it_gives_way_to_a_run_that_its_sub_run_is_queued_behind(site):
    site.publish("one", writer(), max_active_runs=1)
    site.publish("top", writer(), Task("sub", StartWorkflow("one")), atomic=True)
    run, other = site.start("top", 1), site.start("one", 1)
    assert next_turn_expiry(site.queries(), site.now) is None
    site.end(run, change("new"))
    site.lead()
    site.do(next_turn_expiry(site.queries(), site.now))
    assert (site.given(other), other in site.warnings(run)[0]) == (["old"], True)


def test_it_keeps_its_turn_while_it_waits_and_fails_if_it_has_lost_it(site):
    site.publish("ask", writer(), Task("check", Wait(after="other"), ("load",)), atomic=True)
    run = play(site, "ask", 1, "new")
    from_task(site, run, SubmitRun(site.now, "own", "other", 1, b"{}", "x", 0, 1))
    assert f"run {run} keeps it" in reasons(site, "own")
    assert "`writes`" in refused(site.put("direct", sender=run), "conflict")
    site.do(next_turn_expiry(site.queries(), site.now + MAX_IDLE_MS))
    site.end("own", change("between"))
    site.lead()
    assert (site.state(run), site.latest()) == ("FAILED", (2, "between"))
    assert "nothing was published" in site.queries().run(run).reason
    retry(site, run)
    assert site.given(run) == ["between"]


@pytest.mark.parametrize("awaited", ["other", "new"])
def test_a_wait_for_another_writer_has_to_come_first(site, awaited):
    def problems(task):
        tasks = Task("ready", Wait(after=awaited)), task
        return find_blocking_waits(site.queries(), Workflow("new", tasks, atomic=True))

    assert "Run load after this wait" in problems(writer())[0].message
    assert problems(writer(after=("ready",))) == []
    assert bool(problems(writer(dataset="own"))) == (awaited == "new")


def test_the_last_thirty_failures_keep_their_drafts(site):
    runs = [play(site, "w", date, f"bad{date}", FAILED) for date in range(1, 32)]
    assert [has_drafts(site.queries(), run) for run in runs] == [False] + [True] * 30
    site.do(DeleteRun(site.now, runs[1]))
    assert site.kept("bad1", "bad2", "bad3") == ["bad3"]
    assert "no longer has them" in retry(site, runs[0])
    site.end(runs[0], change("live"))
    site.expire_all()
    assert site.kept("bad3", "live") == ["live"]


LOCAL = """
from grampus import task, workflow

@task(writes={"shop": "data"})
def load(): ...

@task
def check(passes: bool):
    assert passes

@workflow(atomic=True)
def checked(passes: bool):
    load()
    check(passes)
"""


def test_local_warns_that_it_undoes_nothing(tmp_path, monkeypatch):
    (tmp_path / "checked_locally.py").write_text(LOCAL)
    monkeypatch.syspath_prepend(tmp_path)
    flow = import_module("checked_locally").checked
    assert not run_local(flow, {"passes": True}).warnings
    with pytest.warns(UserWarning, match="is atomic"):
        run_local(flow, {"passes": False}, raises=False)
    with pytest.warns(UserWarning, match="is atomic"), pytest.raises(AssertionError):
        run_local(flow, {"passes": False})


@pytest.mark.parametrize(("failures", "seen"), [(20, "first"), (21, "old")])
def test_a_retry_looks_into_twenty_failed_sub_runs_at_most(site, failures, seen):
    sub_runs = Task("sub", StartWorkflow("other"), map=list(range(failures + 1)), max_parallel=1)
    site.publish("top", sub_runs, atomic=True, on_failure="continue")
    run = play(site, "top", 1)
    site.end(*site.running(), change("first"))
    for _ in range(failures):
        site.lead()
        site.end(*site.running(), state=FAILED)
    site.lead()
    retry(site, run)
    site.lead()
    assert site.given(*site.running()) == [seen]
