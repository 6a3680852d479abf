"""What belongs to a project can't be replaced from outside, and what leaves it stops running."""

import re

import msgspec
import pytest

from grampus.domain.definition.origin import Checkout
from grampus.ledger.commands import Refusal
from grampus.ledger.deployments import history
from grampus.ledger.deployments.commands import (
    Deployment,
    Outcome,
    RollBackWorkflow,
    deploy_commands,
)
from grampus.ledger.pauses.commands import EndPause, PauseProject, PauseUntil
from grampus.ledger.publishing.commands import publish_commands
from grampus.ledger.runs.commands import DeleteWorkflow, PauseSchedule, PlanSchedule, SkipTicks
from grampus.ledger.runs.gone_rows import GONE
from tests.unit.ledger.test_ledger_deployments import Site, in_file, member

SERVICE = "service: web\nshell: %s"
DAILY = "workflow: %s\nschedule: {cron: '0 0 * * *'}\ntasks: {a: {shell: x}}"
WRITER = "workflow: %s\ntasks: {load: {shell: x, writes: {%s}}}"
SHARED = "customers: {folder: d, replace: true, shared: true}"
NIGHTLY = DAILY % "nightly"


def refusal_of(site, command):
    """Applies it alone, and in a batch."""
    before = site.rows()
    (in_batch,) = site.do(*publish_commands(1, "id", [command], dry_run=True))
    alone = site.do(command)
    if not isinstance(alone, Refusal):
        assert in_batch == list(alone)
        return ""
    assert (in_batch, site.rows()) == (alone.reason, before)
    return alone.reason


@pytest.fixture
def site():
    site = Site()
    site.deploy("a", NIGHTLY, SERVICE % "x", WRITER % ("owner", "customers: d"), time=100)
    return site


@pytest.mark.parametrize(
    ("command", "words"),
    [
        (member("nightly"), "nightly belongs to the project shop.*--trial.*--take-over"),
        (in_file("nightly", "other"), "belongs to the project shop"),
        (in_file("nightly", file="copy.yaml"), "declares nightly in nightly.yaml.*--trial"),
        (member(SERVICE % "y"), "web belongs to the project shop.*another name"),
        (member("workflow: n\nrenamed_from: a\ntasks: {a: {shell: x}}"), "a belongs to the"),
        (member(WRITER % ("n", "customers: d")), "tasks.load.writes: .*shop.*`shared: true`"),
        (in_file(WRITER % ("n", "customers@latest: d"), "other"), "the dataset customers"),
        (member(WRITER % ("n", "customers/day=1: d")), "the dataset customers"),
    ],
)
def test_publishing_from_outside_is_refused(site, command, words):

    assert re.search(words, refusal_of(site, command))


@pytest.mark.parametrize(
    "command",
    [
        in_file("nightly"),
        in_file(SERVICE % "y"),
        in_file("workflow: n\nrenamed_from: a\ntasks: {a: {shell: x}}"),
        in_file(WRITER % ("n", "customers: d")),
        member(WRITER % ("n", SHARED)),
        member(WRITER % ("n", "customers_2: d")),
    ],
)
def test_the_project_itself_and_declared_writers_can_publish(site, command):
    assert refusal_of(site, command) == ""


def test_rollbacks_and_deleted_names_are_free(site):
    site.do(in_file("nightly"))
    assert site.do(RollBackWorkflow(1, "nightly", 1, member(NIGHTLY))) == (3, True)
    site.do(DeleteWorkflow(1, "nightly"))
    assert refusal_of(site, member("nightly")) == ""


def test_a_second_project_has_to_declare_its_write(site):
    guest, owner = WRITER % ("guest", "customers: d"), WRITER % ("owner", "customers: e")
    assert "`shared: true`" in site.refused(guest, source="other")
    assert site.deploy(WRITER % ("guest", SHARED), source="other").members[0].created
    assert site.deploy(owner, prune=False).members[0].created
    assert "`shared: true`" in site.refused(guest, source="other")
    moved = site.deploy(guest, owner, source="other", take_over=True)
    assert not any(isinstance(each, str) for each in moved.members)


def paused_by(site):
    return site.query("SELECT paused_by FROM schedule")[0][0]


def leave(site, **options):
    others = site.deploy("a", prune=False, **options).others
    return next(each.note for each in others if each.name == "nightly")


def come_back(site):
    return "; ".join(site.deploy("a", NIGHTLY, prune=False).members[1].changes)


def roll_back(site):
    state = history.read_newest(site.ledger.database, "shop")
    texts = {"a": "a", "nightly": NIGHTLY, "b": "b"}
    members = [member(texts[name]) for name in state.members if name in texts]
    deployment = Deployment(
        source="shop", checkout=Checkout(), members=members, files=[""] * len(members),
        after=site.query("SELECT number FROM source")[0][0], prune=True,
        restores=tuple(state.members[each.name].version for each in members),
    )  # fmt: skip
    outcome = msgspec.convert(site.do(*deploy_commands(1, "id", deployment)), Outcome)
    assert not outcome.refusals


def test_the_schedule_of_what_is_gone_is_paused_until_it_returns(site):
    assert ("is paused" in leave(site, dry_run=True), paused_by(site)) == (True, "")
    assert ("is paused" in leave(site), paused_by(site)) == (True, GONE)
    assert "is paused" in leave(site)
    assert ("resumes" in come_back(site), paused_by(site)) == (True, "")
    leave(site)
    site.do(in_file(NIGHTLY))
    assert paused_by(site) == ""


def test_an_older_commit_pauses_nothing(site):
    assert "older than" in site.refused("a", prune=False, time=99)


def test_what_was_only_skipped_is_not_gone(site):
    assert ("skipped" in leave(site, skipped=("nightly",)), paused_by(site)) == (True, "")


def test_its_ticks_are_missing(site):
    leave(site)
    epoch = site.query("SELECT value FROM meta WHERE key = 'epoch'")[0][0]
    plan = {"at": 1, "epoch": epoch, "workflow": "nightly", "version": 1}
    site.do(PlanSchedule(**plan, next_tick=10))
    site.do(SkipTicks(**plan, first=10, last=20, count=2, reason="paused", next_tick=30))
    assert site.query("SELECT kind FROM open_date") == [("missed",)]


@pytest.mark.parametrize("is_first", [True, False])
def test_a_persons_pause_stays(site, is_first):
    if not is_first:
        leave(site)
    site.do(PauseSchedule(1, "nightly", True, "ann"))
    leave(site)
    assert (come_back(site), paused_by(site)) == ("", "ann")


def test_a_person_can_resume_it(site):
    leave(site)
    site.do(PauseSchedule(1, "nightly", False, "ann"))
    assert ("keeps running" in leave(site), paused_by(site)) == (True, "")


def test_no_other_pause_ends_it_or_is_ended_by_it(site):
    site.do(PauseUntil(1, "schedule", "nightly", 50, "ann"))
    leave(site)
    site.do(EndPause(50, "schedule", "nightly", 50))
    assert paused_by(site) == GONE
    for paused, by in [(False, GONE), (True, "bob"), (False, GONE), (True, "bob")]:
        site.do(PauseProject(1, "shop", ("nightly",), paused, None, "bob"))
        assert paused_by(site) == by
    assert (come_back(site), paused_by(site)) == ("", "bob")
    site.do(PauseProject(1, "shop", ("nightly",), False, None, "bob"))
    assert paused_by(site) == ""


def test_a_rollback_restores_what_was_gone_then():
    site = Site()
    site.deploy("a", NIGHTLY)
    leave(site)
    site.deploy("a", "b", prune=False)
    come_back(site)
    for by in (GONE, GONE, ""):
        roll_back(site)
        assert paused_by(site) == by


def test_a_rename_must_not_leave_a_follower_behind(site):
    renamed = "workflow: n\nrenamed_from: nightly\ntasks: {a: {shell: x}}"
    follower = "workflow: f\nschedule: {after: %s, tz: UTC}\ntasks: {a: {shell: x}}"
    assert "f is scheduled after nightly" in site.refused(
        renamed, follower % "nightly", prune=False
    )
    assert not site.deploy(renamed, follower % "n", prune=False).refusals


def test_plain_workflows_add_no_statements_for_these_guards():
    def count(names):
        site, statements = Site(), []
        site.deploy(*names)
        site.ledger.database._connection.exec_trace = lambda _, x, __: not statements.append(x)
        site.deploy(*names)
        return sum(bool(re.search("gone_workflow|paused_by|json_each", x)) for x in statements)

    assert count("abcde") == count("a")


def test_a_checkout_from_before_a_rename_does_not_bring_the_old_name_back(site):
    renamed = "workflow: %s\nrenamed_from: %s\ntasks: {a: {shell: x}}"
    site.deploy(renamed % ("n", "nightly"), prune=False)
    assert "has renamed nightly to n" in refusal_of(site, in_file(NIGHTLY))
    assert refusal_of(site, in_file(renamed % ("nightly", "n"))) == ""
