"""Deployments in the ledger: what is published and pruned, and when nothing is."""

import msgspec
import pytest

from grampus.domain.definition.origin import MAX_ANCESTORS, Checkout
from grampus.domain.required_version import required_apply_version
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.alerts.commands import RUN_CHANNEL, AddAlertRule
from grampus.ledger.backfills.commands import StartBackfill
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.deployments import files_versions, guards, history
from grampus.ledger.deployments.commands import (
    ApplyFromProject,
    Deployment,
    Outcome,
    RecordOrigin,
    RollBackWorkflow,
    deploy_commands,
)
from grampus.ledger.ledger import Ledger
from grampus.ledger.pools.commands import DeletePool, SetPool
from grampus.ledger.runs.commands import (
    ApplyWorkflow2,
    DeleteWorkflow,
    PauseWorkflow,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.commands import ApplyService, StopService
from grampus.ledger.versions import newest
from grampus.sdk.loading.yaml.file import read_yaml


def member(text):
    """`text`: a YAML file, or the name of a plain workflow."""
    if ":" not in text:
        text = f"workflow: {text}\ntasks: {{a: {{shell: x}}}}"
    ((declared,), problems) = read_yaml(text, "f.yaml")
    assert not problems
    workflow = msgspec.structs.replace(declared.workflow, bundle=declared.bundle)
    needs, packed = required_apply_version(workflow), pack_definition(workflow.content())
    if workflow.service is None:
        return ApplyWorkflow2(1, workflow.name, needs, packed)
    return ApplyService(1, workflow.name, needs, packed, None, "ann")


def in_file(text, project="shop", file=None):
    inner = member(text)
    return ApplyFromProject(1, inner.name, project, file or f"{inner.name}.yaml", inner)


class Site:
    def __init__(self, version=None):
        self.ledger = Ledger(None)
        self.query = self.ledger.database.query
        self.do(RaiseVersion(0, version or newest()))

    def do(self, *commands):
        encoded = [encode_command(command) for command in commands]
        return self.ledger.apply(self.ledger.applied_index + 1, 1, encoded)[0][-1]

    def deploy(self, *texts, source="shop", time=None, dry_run=False, prune=True, **options):
        checkout = Checkout(commit=f"{time:08}", committed_at=time) if time else Checkout()
        members = [*map(member, texts)]
        deployment = Deployment(
            source=source, checkout=checkout, members=members, prune=prune,
            files=[f"{each.name}.yaml" for each in members], **options,
        )  # fmt: skip
        answer = self.do(*deploy_commands(1, "id", deployment, dry_run=dry_run))
        return msgspec.convert(answer, Outcome)

    def refused(self, *texts, **options):
        before = self.rows()
        outcome = self.deploy(*texts, **options)
        assert self.rows() == before
        return "\n".join([*outcome.refusals, *(m for m in outcome.members if isinstance(m, str))])

    def rows(self):
        tables = self.query(
            "SELECT name FROM sqlite_schema WHERE type = 'table' AND name != 'meta'"
        )
        return self.ledger.revision, [self.query(f"SELECT * FROM {name}") for (name,) in tables]

    def names(self, condition="1"):
        sql = f"SELECT name FROM workflow WHERE deleted = 0 AND {condition} ORDER BY 1"
        return "".join(name for (name,) in self.query(sql))


@pytest.fixture
def site():
    site = Site()
    site.deploy("a", "b", "c", time=100)
    return site


def test_pruning_removes_only_what_the_source_has_deployed(site):
    site.do(member("h"))
    site.deploy("o", source="other")
    site.do(in_file("workflow: c\ntasks: {by_hand: {shell: x}}"))
    assert [each.change for each in site.deploy("a", "b", prune=False).others] == ["gone"]
    assert site.refused("a", "b", dry_run=True) == ""
    assert [(each.name, each.change) for each in site.deploy("a", "b").others] == [("c", "pruned")]
    assert site.names() == "abho"


def test_a_workflow_that_was_deleted_and_applied_by_hand_has_no_source(site):
    site.do(DeleteWorkflow(1, "c"), member("c"))
    assert site.deploy("a", "b").others == []


@pytest.mark.parametrize(
    ("texts", "options", "reason"),
    [
        ((), {"confirmed": True}, "at least one"),
        (("a",), {}, "more than half of shop, 2 of 3"),
        (("a", "b"), {"time": 99}, "older than 00000100"),
        (("a", "b"), {"older": True}, "older than"),
        (("a", "b", "c", "n"), {"time": 99, "prune": False}, "older than 00000100"),
        (("a", "b"), {"after": 0, "confirmed": True}, "another deployment"),
        (("a", "b"), {"after": 0, "time": 100}, "another deployment"),
        (("a", "workflow: b\ntasks: {a: {workflow: c}}"), {}, "which b starts or waits for"),
        (("a", "workflow: b\ntasks: {a: {shell: x, pool: db}}"), {}, "there is no pool db"),
        (("a", "b"), {"rules": [AddAlertRule(1, ("failed",), "*", "run:c", "")]}, "rule runs"),
        (("a", "b"), {"patterns": ("a", "b")}, "lack the role author"),
        (("a", "b"), {"barred": ("c*",)}, "reserved worker groups"),
        (("a", "n"), {"source": "other"}, "a belongs to the source shop"),
        (("a", "b"), {"pools": [SetPool(1, "db", 1, "")], "is_admin": False}, "only an admin"),
    ],
)
def test_a_refused_deployment_changes_nothing(site, texts, options, reason):
    assert reason in site.refused(*texts, **options)


def test_of_two_deployments_at_once_the_newer_commit_wins_in_either_order(site):
    assert not site.deploy("a", "b", time=101, after=1).refusals
    assert not site.deploy("a", "b", "n", time=102, after=1).refusals
    assert "another deployment" in site.refused("a", "b", time=101, after=1, confirmed=True)
    assert site.refused("a", "b", "n", time=102, after=1) == ""


def test_a_commit_without_changes_still_counts_as_deployed(site):
    assert not any(each.created for each in site.deploy("a", "b", "c", time=200).members)
    assert "older than 00000200" in site.refused("a", "b", time=150)
    assert site.refused("a", "b", "c", time=150) == ""
    assert not site.deploy("a", time=150, confirmed=True).refusals
    assert site.names() == "a"


def test_taking_over_moves_a_workflow_without_a_new_version(site):
    (moved,) = site.deploy("c", source="other", take_over=True).members
    assert (moved.created, moved.changes) == (False, ["taken over from shop"])
    assert site.deploy("a", "b").others == []


@pytest.mark.parametrize("by_hand", ["never", "before", "after"])
def test_a_workflow_with_runs_is_paused_and_only_that_pause_is_undone(site, by_hand):
    site.do(SubmitRun(1, "k3v9x2m4q7ab", "c", 1, b"{}", "request", 0, 1))
    if by_hand == "before":
        site.do(PauseWorkflow(1, "c", paused=True))
    assert [each.change for each in site.deploy("a", "b").others] == ["paused"]
    if by_hand == "after":
        site.do(PauseWorkflow(1, "c", paused=True))
    assert site.names("paused") == "c"
    site.deploy("a", "b", "c")
    assert site.names("paused") == ("" if by_hand == "never" else "c")


def test_a_stopped_service_stays_stopped_until_it_changes(site):
    site.deploy("a", "b", "c", "service: s\nshell: one")
    site.do(StopService(1, "s", "ann"))
    assert site.refused("a", "b", "c", "service: s\nshell: one") == ""
    site.deploy("a", "b", "c", "service: s\nshell: two")
    assert site.query("SELECT stopped, version FROM service") == [(0, 2)]
    site.deploy("a", "b", "c")
    assert site.query("SELECT * FROM service") == []


def test_pools_and_rules_need_an_admin_only_when_they_change(site):
    rule, other = (AddAlertRule(1, (event,), "*", "team", "") for event in ("failed", "late"))
    pooled = "workflow: c\ntasks: {a: {shell: x, pool: db}}"
    settings = {"pools": [SetPool(1, "db", 2, "")], "rules": [rule]}
    site.do(AddAlertRule(1, ("lost",), "*", "team", "ann"))
    assert [each.change for each in site.deploy("a", "b", pooled, **settings).others] == ["new"] * 2
    assert site.refused("a", "b", pooled, is_admin=False, **settings) == ""
    assert "only an admin" in site.refused("a", "b", pooled, is_admin=False)
    site.deploy("a", "b", pooled, rules=[other])
    assert site.query("SELECT events FROM alert_rule ORDER BY 1") == [("late",), ("lost",)]


def test_a_pool_is_pruned_when_nothing_declares_or_uses_it(site):
    def changes(*texts, **options):
        outcome = site.deploy("a", "b", *texts, **options)
        assert not outcome.refusals
        return {each.name: each.change for each in outcome.others if each.kind == "pool"}

    db, idle, shared, remade, by_hand = (
        SetPool(1, name, 2, "") for name in ("db", "idle", "shared", "remade", "by_hand")
    )
    pooled = "workflow: c\ntasks: {a: {shell: x, pool: db}}"
    changes(pooled, pools=[db, idle, shared, remade])
    site.deploy("o", source="other", pools=[shared])
    site.do(by_hand, DeletePool(1, "remade", ""), remade)
    assert changes(pooled, prune=False) == {"db": "gone", "idle": "gone"}
    assert changes(pooled, is_admin=False) == {"db": "gone", "idle": "gone"}
    assert site.refused("a", "b", dry_run=True) == ""
    assert changes(pooled) == {"db": "gone", "idle": "pruned"}
    assert changes() == {"db": "pruned"}
    assert site.query("SELECT name FROM pool ORDER BY 1") == [
        ("by_hand",), ("remade",), ("shared",),
    ]  # fmt: skip


def test_an_origin_is_recorded_once_and_a_rollback_copies_it(site):
    site.do(in_file("workflow: a\ntasks: {b: {shell: x}}"))
    for version, commit in ((1, "aa"), (2, "bb"), (2, "cc"), (9, "dd")):
        site.do(RecordOrigin(1, "a", version, "a.py", Checkout(commit=commit)))
    assert site.do(RollBackWorkflow(1, "a", 1, member("a"))) == (3, True)
    origins = "SELECT commit_id, restored FROM version_origin WHERE workflow = 'a' ORDER BY version"
    assert site.query(origins) == [("00000100", None), ("bb", None), ("00000100", 1)]


def test_a_pruned_workflow_that_is_rolled_back_can_be_pruned_again(site):
    site.deploy("a", "b")
    site.do(RollBackWorkflow(at=1, workflow="c", restored=1, member=member("c")))
    assert site.names() == "abc"
    site.deploy("a", "b")
    assert site.names() == "ab"


@pytest.mark.parametrize("is_whole", [True, msgspec.UNSET])
def test_old_unused_versions_that_only_changed_files_are_deleted(is_whole):
    site = Site()
    for version in range(1, 31):
        task = f"{{shell: {'x' if version < 7 else 'y'}, requires: ['./.#sha256={version:032}']}}"
        text = f"workflow: w\nschedule: '0 * * * *'\nbundle: a{version:063}\ntasks: {{a: {task}}}"
        site.deploy(text, is_whole=is_whole)
        if version == 5:
            site.do(SubmitRun(1, "k3v9x2m4q7ab", "w", 3, b"{}", "request", 0, 1))
            site.do(StartBackfill(1, "b", "w", "w", 5, b"{}", "all", 0, 0, 1, 1, 1, "ann"))
    kept = [1, 3, 5, 7, *range(11, 31)] if is_whole is True else range(1, 31)
    assert site.query("SELECT version FROM workflow_version ORDER BY 1") == [(v,) for v in kept]
    assert site.query("SELECT version FROM schedule") == [(30,)]


def deploy_files(site, text, number):
    """Deploys the same definition with other files."""
    assert not site.deploy(f"{text}\nbundle: a{number:063}", is_whole=True).refusals
    return [version for (version,) in site.query("SELECT version FROM workflow_version ORDER BY 1")]


def test_versions_of_a_service_are_not_deleted_for_changing_only_files(monkeypatch):
    monkeypatch.setattr(files_versions, "KEPT_VERSIONS", 1)
    site = Site()
    for number in range(4):
        kept = deploy_files(site, "service: s\nshell: x\nreplicas: 0", number)
    assert kept == [1, 2, 3, 4]


def test_trials_do_not_count_among_the_newest_versions_that_stay(monkeypatch):
    monkeypatch.setattr(files_versions, "KEPT_VERSIONS", 2)
    site, text = Site(), "workflow: w\ntasks: {a: {shell: x}}"
    for number in range(3):
        deploy_files(site, text, number)
    packed = pack_definition(Workflow("w", (Task("a", Shell("y")),)).content())
    site.do(SubmitTrial(1, "k3v9x2m4q7ab", "w", 2, packed, b"{}", "request", 0, 1))
    assert deploy_files(site, text, 3) == [1, 3, 4, 5]


#: The commit `c`, which came after `a` and `b`.
DEPLOYED = guards.Deployed(1, "c", 100, "b a")


def commit(name, time, **fields):
    checkout = Checkout(commit=name, committed_at=time)
    return Deployment(source="s", checkout=checkout, members=[], files=[], **fields)


@pytest.mark.parametrize(
    ("deployment", "verdict", "earlier"),
    [
        (commit("d", 50, ancestors=("c", "x")), "newer", "c x b a"),
        (commit("d", 101, ancestors=()), "newer", "c b a"),
        (commit("d", 101), "newer", "c b a"),
        (commit("c", 100, ancestors=()), "accepted", "b a"),
        (commit("d", 100), "accepted", ""),
        (commit("", None, ancestors=()), "accepted", ""),
        (commit("d", 99), "older", ""),
        (commit("d", 101, older=True), "older", ""),
        (commit("b", 101, ancestors=("a",)), "older", "a"),
        (commit("b", 101, ancestors=("a",), confirmed=True), "accepted", "a"),
        (commit("d", 100, ancestors=("x",)), "unknown", "x"),
        (commit("d", None, ancestors=()), "unknown", ""),
    ],
)
def test_history_decides_before_time_which_commit_is_newer(deployment, verdict, earlier):
    refusal = "".join(guards.check_age(deployment, DEPLOYED))
    assert guards.is_newer(deployment, DEPLOYED) == (verdict == "newer")
    assert ("is older than" in refusal) == (verdict == "older")
    assert ("--unshallow" in refusal) == (verdict == "unknown")
    assert guards.earlier_commits(deployment, DEPLOYED) == earlier


def test_the_first_deployment_is_never_too_old_and_remembers_its_nearest_ancestors():
    ancestors = tuple(map(str, range(MAX_ANCESTORS + 1)))
    first = commit("d", 1, ancestors=ancestors)
    assert list(guards.check_age(first, guards.Deployed())) == []
    assert guards.earlier_commits(first, guards.Deployed()) == " ".join(ancestors[:-1])


def test_a_rollback_happens_once_and_leaves_the_settings_alone():
    site = Site()
    queries = RunQueries(site.ledger.database, None)
    site.deploy("a")
    rule = AddAlertRule(1, ("failure",), "*", f"{RUN_CHANNEL}page", "ann")
    site.deploy("a", "b", "page", pools=[SetPool(1, "db", 2, "ann")], rules=[rule])
    earlier = history.read_earlier(queries, "shop")
    assert ([*earlier.members], earlier.settings) == (["a"], ["pool db", "alert rules"])
    done = site.deploy("a", restores=(1,), after=2)
    assert [(each.name, each.change) for each in done.others] == [("b", "pruned"), ("page", "gone")]
    assert site.query("SELECT name FROM pool") == [("db",)]
    assert "meanwhile" in site.refused("a", restores=(1,), after=2)
    for n in range(history.KEPT_STATES + 1):
        site.deploy("a", f"w{n}", prune=False)
    assert site.query("SELECT count(*) FROM source_history") == [(history.KEPT_STATES,)]
