"""Whose run an export is, and what it gets."""

import msgspec
import pytest
from msgspec.structs import replace

from grampus.domain.access.roles import ADMIN, Grant, Role
from grampus.domain.access.visible import Visible
from grampus.domain.resources.quota import TeamRules
from grampus.domain.values.export import export_workflow
from grampus.domain.workflow import Python, Shell, Task, Workflow
from grampus.ledger.access.commands import GrantRole
from grampus.ledger.isolation.queries import team_of_run
from grampus.ledger.outputs.commands import SubmitExport
from grampus.ledger.outputs.exports import MAX_ACTIVE, export_inputs, find_export
from grampus.ledger.quotas.owners import read_owner
from grampus.ledger.reservations.commands import ReserveGroups
from grampus.ledger.runs.commands import ApplyWorkflow, SubmitRun, pack_definition
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.scheduler.workers.package_pins import read_scope
from tests.unit.ledger.test_ledger_access import Team

MAKER = Task("a", Python("m:f"), requires=("pandas",))


def start(team, name="etl_a", maker=MAKER):
    flow = Workflow(name, (Task("first", Shell("true"), group=maker.group), maker))
    team.do(team.as_anna(ApplyWorkflow(5, name, pack_definition(flow.content()))))
    assert team.do(SubmitRun(6, "source", name, 1, b"{}", "source", 0, 6)) == "created"
    return flow


def export(flow, run="x", group="default", source="source"):
    made = export_workflow(flow, flow.tasks[-1], group, "csv")
    params = msgspec.json.encode({"run": source, "task": "a"})
    return SubmitExport(7, run, made.name, 14, pack_definition(made.content()), params, run, 0, 7)


@pytest.mark.parametrize(("name", "expected"), [("etl_a", "etl_*"), ("other", "")])
def test_it_has_the_team_of_its_source_and_only_admins_see_it(name, expected):
    team = Team()
    if not expected:
        team.do(GrantRole(2, "anna", ADMIN))
    command = export(start(team, name))
    assert [team.do(team.as_anna(command)) for _ in range(2)] == ["created", "exists"]
    db = team.ledger.database
    assert [team_of_run(db, run) for run in ("source", "x")] == [expected] * 2
    assert read_owner(db, TeamRules(authored=("etl_*",)), command.workflow, 1) == expected
    assert list(team.queries.resolve_run("last")) == ["source"]
    assert not Visible(("*",)).has(command.workflow)
    assert find_export(team.queries, command.workflow, "x") == "x"
    assert export_inputs(team.queries, "x") == {}


def test_it_stays_in_the_reserved_group_of_its_source_whoever_asks():
    team = Team()
    team.do(ReserveGroups(3, ("closed",), ("etl_*",), "ann"))
    flow = start(team, maker=replace(MAKER, group="closed"))
    team.do(GrantRole(2, "anna", Grant(Role.VIEWER, "etl_*")))
    assert "runs only in its reserved worker group" in team.do(export(flow)).reason
    assert team.do(team.as_anna(export(flow, group="closed"))) == "created"


def test_it_gets_the_pinned_packages_of_its_source():
    team = Team()
    team.do(export(start(team)))
    assert read_scope(team.queries, "x", 0) == read_scope(team.queries, "source", 1) is not None


def test_it_needs_its_source_and_a_workflow_has_few_at_once():
    team = Team()
    flow = start(team)
    assert team.do(export(flow, source="gone")).code == "not-found"
    assert {team.do(export(flow, f"x{n}")) for n in range(MAX_ACTIVE)} == {"created"}
    assert team.do(export(flow)).code == "too-many"


def test_its_task_gets_no_secrets_and_a_worker_that_knows_it():
    env = {"KEY": "{{ secrets.key }}", "_GRAMPUS_IMPORT_PATH": "src"}
    maker = replace(MAKER, env=env, secrets=("key",), image="own", mounts=("/opt",))
    (task,) = export_workflow(Workflow("w", ()), maker, "g", "csv").tasks
    assert (task.env, task.secrets) == ({"_GRAMPUS_IMPORT_PATH": "src"}, ())
    assert (task.image, task.mounts, task.requires) == ("own", ("/opt",), ("pandas",))
    assert (needed_for_task(task), task.priority) == (14, 0)
    shell = replace(maker, action=Shell("true"))
    (task,) = export_workflow(Workflow("w", ()), shell, "g", "csv").tasks
    assert (task.image, task.mounts, task.requires) == (None, (), ())
    assert task.priority > 0
