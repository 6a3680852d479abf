"""The ledger and the scheduler run an Airflow DAG by Airflow's rules."""

import random

import pytest

from grampus.domain.airflow.requests import Declare, FindRuns, ReadStates, ReadXComs
from grampus.domain.airflow.tasks import airflow_task
from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState, TaskState, Value
from grampus.domain.validation.workflow import check_workflow
from grampus.domain.workflow import (
    Airflow,
    Length,
    PoolClaim,
    Retry,
    Schedule,
    Shell,
    Task,
    Workflow,
)
from grampus.ledger.airflow.commands import DeclareEnding
from grampus.ledger.airflow.queries import find_runs, read_position, read_states, read_xcoms
from grampus.ledger.commands import RaiseVersion
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.runs import commands as c
from grampus.ledger.runs.flow_commands import CancelTask, CollectMap, SetTask, SubmitPart
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.scheduler.core.waiting_reasons.explain import explain
from tests.support.worlds.world import World

HOUR = 3_600_000


def task(name, after="", **options):
    step = {key: options.pop(key) for key in list(options) if key in Airflow.__struct_fields__}
    return airflow_task(name, Airflow("dag.py", "w", name, **step), after.split(), **options)


class Dag(World):
    def __init__(self, *tasks, **options):
        super().__init__(slots=8)
        self.db = self.ledger.database
        self.propose(RaiseVersion(0, 10 if "airflow_rules" in options else 9))
        self.propose(SetPool(0, "db", 5, "ada"))
        self.publish(*tasks, **options)
        self.graph = self.queries().graph("w", 1)
        self.start("r")

    def publish(self, *tasks, **options):
        workflow = Workflow("w", tasks, on_failure="continue", **options)
        assert check_workflow(workflow) == []
        self.do(
            c.ApplyWorkflow2,
            "w",
            10 if workflow.airflow_rules else 9,
            c.pack_definition(workflow.content()),
        )

    def start(self, run):
        self.do(c.SubmitRun, run, "w", 1, b"{}", "x", 0, self.now)

    def do(self, command, *fields):
        (answer,) = self.propose(command(self.now, *fields))
        assert not isinstance(answer, c.Refusal), answer
        for work in list(self.db.query("SELECT run, idx, opened FROM work WHERE kind = 'collect'")):
            self.propose(CollectMap(self.now, self.scheduler.epoch, *work, None, ""))
        self.turn()

    @property
    def live(self):
        return {self.graph.label(x.index): x for x in self.attempts.values() if x.run == "r"}

    def end(self, name, ending="success", state=None, xcom=b"{}", **declared):
        live = self.live[name]
        self.do(DeclareEnding, "r", name, live.attempt, Declare(ending, **declared))
        exit = {"success": 0, "skipped": 0, "later": 75}.get(ending, 1)
        state = AttemptState(state or ("FAILED" if exit else "SUCCEEDED"))
        del self.attempts[live.session, live.n]
        value = Value("json", xcom, None, len(xcom))
        self.do(c.ReportAttempt, live.session, live.n, state, self.now, exit, "", (), value, 0, 0)

    def states(self, *names):
        return " ".join(x.state for x in read_states(self.queries(), ReadStates("r", names)))

    def xcoms(self, name):
        return {n: x.data for n, x in read_xcoms(self.queries(), ReadXComs("r", name)).items()}

    @property
    def run(self):
        return self.queries().run("r")


PAIRS = ["ok ok2", "ok skip", "ok fail", "skip skip2", "skip fail", "fail blocked", "blocked"]
#: For each of PAIRS: r(uns), s(kipped) or u(pstream failed).
EXPECTED = {
    "all_success": "rsusuuu", "all_done": "rrrrrrr", "always": "rrrrrrr", "all_failed": "sssssrr",
    "all_skipped": "sssrsss", "one_success": "rrrsuuu", "one_failed": "ssrsrrr",
    "one_done": "rrrsrrs", "none_failed": "rruruuu", "none_skipped": "rsrssrr",
    "none_failed_min_one_success": "rrusuuu", "all_done_min_one_success": "rsrssuu",
}  # fmt: skip


@pytest.mark.parametrize("step", [1, -1])
def test_trigger_rules_give_the_same_states_in_any_order(step):
    ends = {
        "ok": "success",
        "ok2": "success",
        "skip": "skipped",
        "skip2": "skipped",
        "fail": "failed",
    }
    judged = [
        task(f"{rule}{n}", pair, rule=rule, empty=True)
        for rule in EXPECTED
        for n, pair in enumerate(PAIRS)
    ]
    dag = Dag(*map(task, ends), task("blocked", "fail"), *judged)
    for name in list(ends)[::step]:
        dag.end(name, ends[name])
    letters = {"success": "r", "skipped": "s", "upstream_failed": "u"}
    assert {
        rule: "".join(letters[dag.states(f"{rule}{n}")] for n in range(len(PAIRS)))
        for rule in EXPECTED
    } == EXPECTED
    assert len(dag.started) == len(ends)


@pytest.mark.parametrize(("rule", "state"), [("all_done", "SUCCEEDED"), ("all_success", "FAILED")])
def test_the_last_tasks_decide_the_run(rule, state):
    dag = Dag(task("a"), task("b", "a", rule=rule, empty=True, decides=True))
    dag.end("a", "failed", xcom=b'{"k":1}')
    assert (dag.run.state, dag.xcoms("a")) == (state, {-1: b'{"k":1}'})
    assert dag.run.reason.startswith("a failed, but") == (state == "SUCCEEDED")
    dag.do(c.RetryRun, "r", "", "ada")
    assert dag.xcoms("a") == {}
    dag.end("a")
    assert (dag.run.state, dag.run.reason) == ("SUCCEEDED", "")


def test_only_the_attempt_that_succeeded_skips():
    leaves = (task(name, "pick", empty=True, rule="all_done") for name in "ab")
    dag = Dag(task("pick", retry=Retry(max=1)), *leaves)
    dag.end("pick", state="LOST", skips=("a",))
    dag.end("pick", skips=("b",))
    assert dag.states() == "success success skipped"
    dag.do(c.RetryRun, "r", "b", "ada")
    assert dag.states() == "success success skipped"
    dag.do(c.RetryRun, "r", "pick", "ada")
    dag.end("pick", skips=("a",))
    assert dag.states() == "success skipped success"
    dag.do(SetTask, "r", "pick", TaskState.SUCCEEDED, None, "ada")
    dag.do(c.RetryRun, "r", "", "ada")
    assert dag.states() == "success success success"
    dag.do(c.DeleteRun, "r")
    assert not dag.db.one("SELECT 1 FROM airflow_skip UNION SELECT 1 FROM airflow_ending")


def test_an_attempt_declares_only_while_it_runs_and_skips_only_downstream():
    dag = Dag(task("a"), task("b"))
    for attempt, skips in ((2, ()), (1, ("b",)), (1, ("nope",))):
        (answer,) = dag.propose(DeclareEnding(0, "r", "a", attempt, Declare("success", "", skips)))
        assert isinstance(answer, c.Refusal)


def test_what_uses_up_the_tries():
    dag = Dag(task("lost"), task("stopped"), task("final", retry=Retry(max=3)), task("unbegun"))
    dag.end("lost", state="LOST")
    dag.end("stopped", state="CANCELLED")
    dag.end("final", "failed_for_good")
    dag.report(dag.session, dag.live["unbegun"].n, AttemptState.CANCELLED, None)
    dag.turn()
    assert dag.states() == "failed failed failed running"
    assert [x.unreported for x in read_states(dag.queries(), ReadStates("r"))] == [1, 1, 0, 0]


def test_a_look_chooses_the_next_time_and_is_no_try():
    dag = Dag(task("wait", poll=1000, retry=Retry(max=1)))
    for looks in (1, 2):
        dag.end("wait", "later", due=dag.now + 3 * HOUR, saved="x")
        for ms, state in ((3 * HOUR - 1, "up_for_reschedule"), (1, "running")):
            dag.now += ms
            dag.turn()
            assert dag.states() == state
        at = read_position(dag.queries(), "r", 0)
        assert (at.try_number, at.looks, at.saved) == (1, looks, "x")
    dag.end("wait", "failed")
    at = read_position(dag.queries(), "r", 0)
    assert (at.try_number, at.looks, at.saved) == (2, 0, "")


def test_expand_follows_the_lengths_of_each_round():
    twice = Length("product", of=(Length("xcom", task="a"), Length("number", 2)))
    dag = Dag(
        task("a"), task("m", "a", expand=twice), task("strict", "m", empty=True),
        task("next", "m", rule="all_done", expand=Length("xcom", task="m")),
    )  # fmt: skip
    one = {"return_value": 1}
    dag.end("a", lengths={"return_value": 2})
    for number, ending in enumerate(["failed", "skipped", "success", "success"]):
        dag.end(f"m.{number}", ending, lengths=one)
    assert (dag.states("strict"), list(dag.live)) == ("upstream_failed", ["next.0", "next.1"])
    dag.end("next.0")
    dag.end("next.1")
    dag.do(c.RetryRun, "r", "a", "ada")
    assert dag.xcoms("m") == {}
    dag.end("a", lengths=one)
    dag.end("m.0", "skipped")
    dag.end("m.1", "skipped")
    assert dag.states() == "success skipped skipped skipped skipped"
    assert dag.queries().task_state("r", 1) == "SKIPPED"
    for lengths, state in (
        ({}, "upstream_failed"),
        ({"return_value": 0}, "skipped"),
        ({"return_value": 2**52}, "failed"),
    ):
        dag.do(c.RetryRun, "r", "a", "ada")
        dag.end("a", lengths=lengths)
        assert (dag.states("m"), dag.xcoms("m")) == (state, {})


@pytest.mark.parametrize(
    ("event", "live"),
    [("no setup", "tell"), ("failure", "down"), ("cancel", "down"), ("timeout", "tell")],
)
def test_teardown_and_callbacks(event, live):
    dag = Dag(
        task("up", role="setup"),
        task("work", "up", decides=True),
        task("down", "up", role="teardown", rule="all_done_setup_success", waits_for=("work",)),
        task("tell", "up work down", role="callbacks", rule="all_done"),
        timeout=HOUR,
    )
    dag.end("up", "failed" if event == "no setup" else "success")
    assert "down" not in dag.live
    if event == "failure":
        dag.end("work", "failed")
    elif event == "cancel":
        dag.do(c.CancelRun, "r", "ada")
    elif event == "timeout":
        dag.now += HOUR
        dag.turn()
    assert list(dag.live) == [live]


def test_max_active_tasks_limits_each_run():
    dag = Dag(
        task("a", pool=PoolClaim("db")), task("m", expand=Length("number", 3)), max_active_tasks=2
    )
    dag.start("other")
    assert (len(dag.live), len(dag.attempts)) == (2, 4)
    assert "max_active_tasks: 2 of 2" in str(
        explain(dag.scheduler, dag.queries().run_status("r", None), dag.now)
    )
    for count in (2, 2, 1, 0):
        dag.end(next(iter(dag.live)))
        assert len(dag.live) == count
    assert dag.run.state == "SUCCEEDED"


def test_only_new_workers_get_airflow_tasks():
    assert needed_for_task(task("a")) == 9


@pytest.mark.parametrize(
    "other",
    [
        Task("b", Shell("true")),
        task("b", rule="maybe"),
        task("b", setups=("x",)),
        task("b", expand=Length("xcom", task="x")),
        task("b", expand=Length("min")),
    ],
)
def test_a_definition_that_the_ledger_could_not_run_is_refused(other):
    (problem,) = check_workflow(Workflow("w", (task("a"), other), on_failure="continue"))
    assert problem.field == "tasks.b.airflow"


def test_a_schedule_begins_paused_only_once():
    dag = Dag(task("a"), schedule=Schedule(every=HOUR, paused=True))
    dag.publish(task("b"), schedule=Schedule(every=HOUR))
    assert dag.db.value("SELECT paused FROM schedule")
    dag.do(c.PauseSchedule, "w", False, "ada")
    dag.publish(task("c"), schedule=Schedule(every=HOUR, paused=True))
    assert not dag.db.value("SELECT paused FROM schedule")


@pytest.mark.parametrize(
    ("limit", "states"),
    [
        (None, "RUNNING RUNNING CANCELLED CANCELLED QUEUED"),
        (1, "RUNNING QUEUED CANCELLED CANCELLED QUEUED"),
        (3, "RUNNING RUNNING RUNNING CANCELLED QUEUED"),
    ],
)
def test_with_overlap_latest_only_the_newest_tick_waits(limit, states):
    dag = Dag(task("a"), schedule=Schedule(every=HOUR, overlap="latest"), max_active_runs=limit)
    dag.start("manual")
    common = {"epoch": dag.scheduler.epoch, "workflow": "w", "version": 1}
    dag.propose(c.PlanSchedule(at=0, next_tick=HOUR, **common))
    for at in (HOUR, 2 * HOUR, 3 * HOUR):
        dag.propose(
            c.FireTick(
                at=at, tick=at, next_tick=at + HOUR, run=f"t{at}", params=b"{}", reason="", **common
            )
        )
    assert [x for (x,) in dag.db.query("SELECT state FROM run ORDER BY seq")] == states.split()


def random_dag(rng):
    tasks = []
    for number in range(7):
        after = [f"t{n}" for n in range(number) if rng.random() < 0.4]
        lengths = [None, None, Length("number", 2), *(Length("xcom", task=x) for x in after[:1])]
        made = task(
            f"t{number}", " ".join(after), rule=rng.choice(list(EXPECTED)), poll=1000,
            empty=rng.random() < 0.2, expand=rng.choice(lengths), decides=number > 4,
            role=rng.choice(["", "", "setup", "teardown", "callbacks"]), retry=Retry(number % 2),
        )  # fmt: skip
        tasks.append(made)
    return Dag(*tasks, max_active_tasks=2, timeout=40_000)


@pytest.mark.parametrize("seed", range(12))
def test_a_run_ends_whatever_attempts_and_users_do(seed):
    rng = random.Random(seed)
    dag = random_dag(rng)
    for step in range(120):
        dag.now += 1000
        name, state = (
            f"t{rng.randrange(7)}",
            TaskState(rng.choice(["SUCCEEDED", "FAILED", "SKIPPED"])),
        )
        commands = [
            c.ResumeRun(dag.now, "r", "ada"), c.PauseRun(dag.now, "r", "ada"),
            c.RetryRun(dag.now, "r", rng.choice([name, "", f"{name}.1"]), "ada"),
            CancelTask(dag.now, "r", name, "ada"), SetTask(dag.now, "r", name, state, None, "ada"),
        ]  # fmt: skip
        if step > 60 or rng.random() < 0.5:
            dag.propose(commands[0] if step > 60 else rng.choice(commands))
        if step == 50 and seed % 2:
            dag.propose(c.CancelRun(dag.now, "r", "ada"))
        dag.do(SetPool, "db", 5, "ada")
        assert len(dag.live) <= 2
        for name in list(dag.live)[:1]:
            below = dag.graph.all_downstream([int(name[1])])
            dag.end(
                name, rng.choice(["success", "success", "skipped", "failed", "later"]),
                skips=tuple(f"t{n}" for n in below if rng.random() < 0.2),
                lengths={"return_value": rng.randrange(3)},
            )  # fmt: skip
    assert dag.run.state in ("SUCCEEDED", "FAILED", "CANCELLED"), dag.states()


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        ({}, "t3 t2 t1"),
        ({"limit": 2}, "t3 t2"),
        ({"at": 2}, "t2"),
        ({"before": 3}, "t2 t1"),
        ({"before": 3, "limit": 1}, "t2"),
        ({"at": 2, "before": 2}, ""),
        ({"run_id": "id1"}, "t1"),
        ({"workflow": "other"}, ""),
    ],
)
def test_runs_are_found_by_their_time_or_their_id(asked, expected):
    dag = Dag(task("a"))
    dag.db.execute("UPDATE run SET tick = 1, params = ?", (b'{"run_id":"id1"}',))
    for tick in (3, 2):
        dag.do(c.SubmitRun, f"t{tick}", "w", 1, b"{}", f"request {tick}", 0, tick)
    found = find_runs(dag.queries(), FindRuns(**{"workflow": "w"} | asked), "r")
    assert " ".join(f"t{each.tick}" for each in found) == expected


def test_each_element_has_its_own_position_and_xcom():
    dag = Dag(task("a", expand=Length("number", 2)), task("m", expand=Length("number", 3)))
    for name in ("a.1", "m.0", "m.1"):
        dag.end(name, xcom=f'"{name}"'.encode())
    assert dag.xcoms("m") == {0: b'"m.0"', 1: b'"m.1"'}
    found = [list(read_xcoms(dag.queries(), ReadXComs("r", "m", n))) for n in (-1, 0, 1, 2)]
    assert found == [[], [0], [1], []]
    at = read_position(dag.queries(), "r", element_index(1, 2))
    assert (at.map_index, at.map_length, at.try_number, at.is_planned) == (2, 3, 1, False)


def test_a_repeated_declaration_is_one_look_and_a_retry_forgets_the_looks():
    dag = Dag(task("wait", poll=1000), task("other", poll=1000))

    def looks(index):
        return read_position(dag.queries(), "r", index).looks

    dag.do(DeclareEnding, "r", "wait", 1, Declare("later"))
    dag.end("wait", "later", due=dag.now + HOUR)
    assert (looks(0), looks(1)) == (1, 0)
    (late,) = dag.propose(DeclareEnding(0, "r", "wait", 1, Declare("success")))
    assert isinstance(late, c.Refusal)
    dag.end("other")
    dag.do(CancelTask, "r", "wait", "ada")
    dag.do(c.RetryRun, "r", "", "ada")
    assert looks(0) == 0


@pytest.mark.parametrize(
    ("ending", "states"), [("success", "success success"), ("failed", "upstream_failed success")]
)
def test_an_indirect_setup_counts_for_every_rule_but_always(ending, states):
    leaves = (
        task(rule, "between", rule=rule, setups=("up",), empty=True)
        for rule in ("all_done", "always")
    )
    dag = Dag(task("up", role="setup"), task("between", "up", empty=True), *leaves)
    dag.end("up", ending)
    assert f"{dag.states('all_done')} {dag.states('always')}" == states


def test_expand_uses_the_length_of_its_own_key():
    dag = Dag(task("a"), task("m", "a", expand=Length("xcom", task="a", key="files")))
    dag.end("a", lengths={"return_value": 1, "files": 3})
    assert list(dag.live) == ["m.0", "m.1", "m.2"]


def rerun(dag, selection, params=b"{}"):
    """Continues the run with version 2. Returns the states of the new run, or the refusal."""
    command = SubmitPart(dag.now, "new", "w", 2, params, "y", 0, dag.run.tick, "r", selection)
    (answer,) = dag.propose(command)
    if isinstance(answer, c.Refusal):
        return str(answer)
    return {x.name: x.state for x in read_states(dag.queries(), ReadStates("new"))}


def test_a_rerun_keeps_branches_and_dates_and_replaces_the_run_for_sensors():
    dag = Dag(*(tasks := (task("branch"), task("a", "branch"), task("b", "branch"))))
    dag.end("branch", skips=("b",))
    dag.end("a", "failed")
    dag.publish(task("added", "branch"), *tasks)
    states = rerun(dag, "a,b", b'{"timetable":{"interval":5}}')
    assert states == {"added": "skipped", "branch": "success", "a": "scheduled", "b": "skipped"}
    newest = find_runs(dag.queries(), FindRuns("w", at=dag.run.tick), "")[0]
    assert (newest.id, newest.params) == ("new", {"timetable": {}})
    assert read_position(dag.queries(), "new", 2).earlier_tries == 1


def test_a_rerun_cannot_expand_a_result_without_a_length():
    dag = Dag(task("a"))
    dag.end("a")
    dag.publish(task("a"), task("b", "a", expand=Length("xcom", task="a", key="return_value")))
    assert "add --from a" in rerun(dag, "b")
    assert rerun(dag, "b,a") == {"a": "scheduled", "b": "none"}


@pytest.mark.parametrize("ending", ["success", "failed", "skipped", "cancelled"])
def test_a_retry_waits_for_a_setup_behind_a_finished_task(ending):
    dag = Dag(
        task("up", role="setup"),
        task("a", "up", setups=("up",)),
        task("b", "a", setups=("up",), decides=True),
        task("down", "up b", role="teardown", rule="all_done_setup_success"),
    )
    for name in ("up", "a", "b", "down"):
        dag.end(name, "failed" if name == "b" else "success")
    dag.do(c.RetryRun, "r", "", "ada")
    assert dag.states() == "running success none none"
    if ending == "cancelled":
        dag.do(c.CancelRun, "r", "ada")
    else:
        dag.end("up", ending)
    assert list(dag.live) == (["b"] if ending == "success" else [])
    assert (dag.run.ended is None) == (ending == "success")


@pytest.mark.parametrize(("in_place", "first"), [(True, "a"), (False, "up")])
def test_only_a_new_run_repeats_a_setup_that_was_not_torn_down(in_place, first):
    dag = Dag(*(tasks := (task("up", role="setup"), task("a", "up", setups=("up",)))))
    dag.end("up")
    dag.end("a", "failed")
    if in_place:
        dag.do(c.RetryRun, "r", "a", "ada")
    else:
        dag.publish(*tasks, description="fixed")
        rerun(dag, "a")
        dag.turn()
    assert [dag.graph.label(each.index) for each in dag.attempts.values()] == [first]


@pytest.mark.parametrize("rules", [0, 3])
def test_the_next_try_learns_that_the_last_one_was_killed(rules):
    dag = Dag(task("a", retry=Retry(2, delay=0)), airflow_rules=rules)
    dag.fall_silent()
    dag.turn()
    assert bool(read_position(dag.queries(), "r", 0).killed) == bool(rules)
    dag.end("a", "failed")
    position = read_position(dag.queries(), "r", 0)
    assert (position.try_number, position.killed) == (3, "")


@pytest.mark.parametrize(("rules", "states"), [(0, "failed failed"), (3, "skipped skipped")])
def test_a_timeout_skips_the_unfinished_tasks(rules, states):
    dag = Dag(task("a"), task("b", "a"), timeout=10_000, airflow_rules=rules)
    dag.now += 10_000
    dag.turn()
    assert (dag.run.state, dag.states()) == ("FAILED", states)
