"""Lists of definitions in the ledger: all are published, or none."""

import random

import pytest

from grampus.domain.required_version import required_apply_version
from grampus.domain.workflow import Shell, StartWorkflow, Task, Workflow
from grampus.ledger.batch import Batch
from grampus.ledger.checksum import checksum
from grampus.ledger.commands import RaiseVersion, Refusal, encode_command
from grampus.ledger.keys.keyspace import Keyspace
from grampus.ledger.ledger import Ledger
from grampus.ledger.pools.commands import SetPool
from grampus.ledger.publishing.commands import publish_commands
from grampus.ledger.publishing.handlers import STAGED_LIFE_MS
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.services.commands import ApplyService
from grampus.ledger.versions import newest
from grampus.sdk.loading.yaml.file import read_yaml

EVERY_KIND = """
workflow: load
schedule: {cron: "0 6 * * *"}
deadline: "07:00"
tasks: {a: {shell: x, pool: db}}
---
workflow: report
schedule: {after: load, tz: UTC}
tasks: {a: {wait: {after: load/a}}}
---
workflow: react
schedule: {event: orders}
tasks: {a: {workflow: load}}
---
service: pages
shell: serve
"""


class Site:
    def __init__(self):
        self.ledger = Ledger(None)
        self.do(RaiseVersion(0, newest()), SetPool(0, "db", 1, "ann"))

    def do(self, *commands):
        encoded = [encode_command(command) for command in commands]
        answers, self.events = self.ledger.apply(self.ledger.applied_index + 1, 1, encoded)
        return answers[-1]

    def publish(self, *workflows, **options):
        return self.do(*publish_commands(1, "id", [*map(member, workflows)], **options))

    def rows(self):
        db = self.ledger.database
        tables = db.query("SELECT name FROM sqlite_schema WHERE type = 'table' AND name != 'meta'")
        return self.ledger.revision, {name: db.query(f"SELECT * FROM {name}") for (name,) in tables}


def member(workflow):
    needs, packed = required_apply_version(workflow), pack_definition(workflow.content())
    if workflow.service is None:
        return ApplyWorkflow2(1, workflow.name, needs, packed)
    return ApplyService(1, workflow.name, needs, packed, None, "ann")


def read(text):
    declared, problems = read_yaml(text, "f.yaml")
    assert not problems
    return [each.workflow for each in declared]


def starting(name, *others):
    tasks = [Task(f"t{n}", StartWorkflow(other)) for n, other in enumerate(others)]
    return Workflow(name, (*tasks, Task("a", Shell("x"))))


def test_a_list_has_the_effects_of_its_members():
    together, alone = Site(), Site()
    assert together.publish(*read(EVERY_KIND)) == [[1, True]] * 4
    alone.do(*map(member, read(EVERY_KIND)))
    assert together.events == alone.events
    assert together.ledger.checksum() == checksum(alone.ledger.database)


@pytest.mark.parametrize("dry_run", [False, True])
def test_refused_members_leave_no_trace_of_the_others(dry_run):
    site = Site()
    site.publish(*read("service: taken\nshell: serve"))
    before = site.rows()
    faulty = read(
        "workflow: taken\ntasks: {a: {shell: x}}\n---\nservice: guess\nmodel: none\n---\n"
        "workflow: other\ntasks: {a: {shell: x, pool: nope}}"
    )
    answers = site.publish(*read(EVERY_KIND), *([] if dry_run else faulty), dry_run=dry_run)
    assert (site.rows(), site.events) == (before, [])
    reasons = ["there is a service taken", "there is no model none", "there is no pool nope"]
    for answer, reason in zip(answers[4:], [] if dry_run else reasons, strict=True):
        assert reason in answer


def test_an_undone_version_is_not_kept_in_the_cache():
    site = Site()
    site.publish(starting("a", "b"), dry_run=True)
    assert site.publish(starting("a"), starting("b", "a")) == [[1, True], [1, True]]


def test_a_savepoint_undoes_changes_of_keys():
    site = Site()
    before, db = site.rows(), site.ledger.database
    batch = Batch(db, 9, 1, site.ledger.revision)
    tx = RunTransaction(batch, GraphCache(), Keyspace(batch), newest(), None)
    with db.transaction():
        with tx.savepoint() as undo:
            tx.space.begin()
            tx.space.put(b"key", b"value", 0)
            tx.space.commit(1)
            undo()
        tx.space.store()
    assert (site.rows(), batch.events, batch.revision) == (before, [], before[0])


def test_circles_are_judged_by_the_new_versions_in_any_order():
    site = Site()
    site.publish(starting("a", "b"), starting("b"))
    assert site.publish(starting("b", "a"), starting("a")) == [[2, True], [2, True]]
    answers = site.publish(starting("c", "b"), starting("a", "c"))
    assert "a starts itself: a → c → b → a" in answers


@pytest.mark.parametrize("step", [1, -1])
def test_a_chain_that_is_too_long_is_refused_in_any_order(step):
    chain = [starting(f"w{n}", f"w{n + 1}") for n in range(9)][::step]
    assert "8 deep at most" in str(Site().publish(*chain))


def test_a_large_list_is_published_only_with_all_its_parts():
    noise = random.Random(1)
    many = [Workflow(f"w{n}", (Task("a", Shell(noise.randbytes(2000).hex())),)) for n in range(300)]
    *parts, last = publish_commands(1, "id", [*map(member, many)])
    assert len(parts) == 2
    site = Site()
    before = site.rows()
    assert isinstance(site.do(parts[0], last), Refusal)
    assert site.rows() == before
    for part in parts:
        site.do(part)
    assert not site.rows()[1]["workflow"]
    assert site.do(last) == [[1, True]] * 300
    assert not site.rows()[1]["staged_part"]
    site.do(*parts)
    site.do(*publish_commands(STAGED_LIFE_MS + 2, "later", [member(many[0])]))
    assert not site.rows()[1]["staged_part"]


def test_small_parts_are_joined_in_order(monkeypatch):
    """Unlike parts of the real size, these fit into the recorded logs of a release."""
    monkeypatch.setattr("grampus.ledger.publishing.commands.PART_LIMIT", 30)
    *parts, last = publish_commands(1, "id", [member(Workflow("w", (Task("a", Shell("x")),)))])
    site = Site()
    assert isinstance(site.do(parts[0], last), Refusal)
    assert site.do(*parts, last) == [[1, True]]
