"""Which version the call of a workflow starts."""

from msgspec.structs import replace

from grampus.domain.definition.origin import Checkout
from grampus.domain.run import Value
from grampus.domain.workflow import Approve, PoolClaim, StartWorkflow, Task, Workflow
from grampus.ledger.deployments import files_versions
from grampus.ledger.deployments.commands import Deployment, RollBackWorkflow, deploy_commands
from grampus.ledger.publishing.commands import TrialGroup, publish_commands, trial_commands
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    DeleteRun,
    StoreCallee,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.flow_commands import DecideTasks, Decision, NewRun
from grampus.ledger.runs.queries.work.open_work import open_work, read_work
from grampus.scheduler.work.start_work import prepare_start
from tests.support.worlds.family import Family, start, step

LEAF = Workflow("leaf", (step("load"),))
CHANGED = Workflow("leaf", (step("changed"),))
MIDDLE = Workflow("middle", (Task("call", StartWorkflow("leaf", call=True)),))
TOP = Workflow("top", (Task("call", StartWorkflow("middle", call=True)),))


def applying(workflow):
    return ApplyWorkflow2(0, workflow.name, 10, pack_definition(workflow.content()))


def together(*workflows, family=None):
    family = family or Family()
    family.propose(*publish_commands(family.now, "id", list(map(applying, workflows))))
    return family


def try_out(family, workflow, *callees):
    def command(kind, each):
        return kind(family.now, "top", each.name, 10, applying(each).packed, b"{}", "trial", 0, 0)

    stored = tuple(command(StoreCallee, each) for each in callees)
    group = TrialGroup(command(SubmitTrial, workflow), stored)
    return family.propose(*trial_commands("id", group))[-1]


def work_of(family, run="top"):
    found = read_work(family.queries(), open_work(family.queries(), 10))
    return next(work for work in found if work.run == run)


def call(family, run="top"):
    work = work_of(family, run)
    new = NewRun(work.bound.version, b'{"$passed":[]}')
    decision = Decision(run, work.index, work.opened, "go", start=new)
    family.propose(DecideTasks(family.now, family.scheduler.epoch, (decision,)))
    family.turn()
    return family.child(run)


def test_a_run_keeps_its_callees_and_the_next_one_gets_the_change():
    family = together(TOP, MIDDLE, LEAF)
    family.submit("top", "before")
    together(TOP, MIDDLE, CHANGED, family=family)
    family.submit("top", "after")
    found = [work_of(family, call(family, run)) for run in ("before", "after")]
    assert [(work.bound.version, work.is_replaced) for work in found] == [(1, False), (2, False)]


def test_only_calls_that_one_command_publishes_are_bound():
    for family in Family(LEAF, MIDDLE), together(LEAF, Workflow("middle", (start("leaf"),))):
        family.submit("middle")
        assert work_of(family).bound is None


def rolled_back(newest_leaf):
    family = together(MIDDLE, LEAF)
    together(replace(MIDDLE, description="new"), newest_leaf, family=family)
    family.propose(RollBackWorkflow(family.now, "middle", 1, applying(MIDDLE)))
    family.submit("middle")
    return work_of(family)


def test_a_rollback_calls_the_old_code():
    work = rolled_back(CHANGED)
    assert (work.version, work.bound.version, work.is_replaced) == (3, 1, False)


def test_a_rollback_does_not_bypass_a_new_approval():
    assert rolled_back(Workflow("leaf", (Task("ask", Approve("May I?")),))).bound is None


def test_a_tried_callee_waits_for_the_published_limit():
    family = Family(replace(LEAF, max_active_runs=1))
    family.submit("leaf", "other")
    assert try_out(family, MIDDLE, CHANGED) == "created"
    assert family.state(call(family)) == "QUEUED"


def test_an_unpublished_callee_can_be_retried_and_goes_with_its_last_run():
    family = Family()
    assert [try_out(family, MIDDLE, LEAF) for _ in range(2)] == ["created", "exists"]
    child = call(family)
    family.end(child, 0, "FAILED")
    family.retry("top")
    assert call(family) == child
    family.end(child)
    assert family.state() == "SUCCEEDED"
    for run, left in ("top", "leaf"), (child, None):
        family.propose(DeleteRun(family.now, run))
        assert family.value("SELECT group_concat(name) FROM workflow_version") == left


def test_a_refused_callee_leaves_nothing_behind():
    family, leaf = Family(), Workflow("leaf", (step("load", pool=PoolClaim("unknown")),))
    assert "there is no pool unknown" in try_out(family, TOP, MIDDLE, leaf).reason
    for table in "workflow_version", "run_callee", "run":
        assert family.value(f"SELECT count(*) FROM {table}") == 0


def test_a_pickle_is_passed():
    family = together(MIDDLE, LEAF)
    family.submit("middle")
    work = replace(work_of(family), arguments={"frame": Value("pickle", b"x", None, 1)})
    assert prepare_start(work).bound.passed == ("frame",)


def test_a_trial_keeps_the_files_of_a_callee_that_has_no_run_yet():
    family = Family()
    assert try_out(family, MIDDLE, replace(LEAF, bundle="a" * 64)) == "created"
    assert family.value("SELECT hash FROM blob_ref") == "a" * 64


def test_deployments_keep_an_old_version_that_a_run_may_still_call(monkeypatch):
    monkeypatch.setattr(files_versions, "KEPT_VERSIONS", 1)
    family = Family()
    for version in range(1, 6):
        deployment = Deployment(
            source="shop", checkout=Checkout(), prune=False, is_whole=True, files=["a", "b"],
            members=[applying(MIDDLE), applying(replace(LEAF, bundle=f"{version:064}"))],
        )  # fmt: skip
        family.propose(*deploy_commands(family.now, "id", deployment, dry_run=False))
        if version == 2:
            family.submit("middle")
    assert work_of(family).bound.version == 2
    assert not family.value("SELECT 1 FROM workflow_version WHERE version = 3")
