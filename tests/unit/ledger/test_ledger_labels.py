"""Tags and owners in the ledger: filters, alert rules and messages."""

import pytest

from grampus.domain.definition.labels import Labels
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.alerts.commands import AddAlertRule, AddLabeledAlertRule
from grampus.ledger.alerts.queries import list_rules, read_notification
from grampus.ledger.runs.commands import ApplyWorkflow2, DeleteWorkflow, pack_definition
from grampus.ledger.runs.queries.run_list import RunFilter
from grampus.server.alerts.message import compose, to_document
from tests.support.worlds.alerts_book import Alerts


class Labeled(Alerts):
    def __init__(self):
        super().__init__()

    def publish(self, name="w", **labels):
        workflow = Workflow(name, (Task("a", Shell("true")),), **labels)
        self.do(ApplyWorkflow2(1, name, 8, pack_definition(workflow.content())))

    def route(self, to, tags=(), owners=(), scope="*"):
        rule = AddAlertRule(1, ("failed",), scope, to, "ann")
        return self.do(AddLabeledAlertRule(rule, tags, owners))

    def names(self, **labels):
        return [view.name for view in self.queries.workflows(10, labels=Labels(**labels))]


def test_a_workflow_needs_all_labels_of_a_filter():
    book = Labeled()
    book.publish(tags=("daily", "it's 财务"), owners=("data",))
    book.publish("v", tags=("daily", "data"))
    assert book.names(tags=("daily",)) == ["v", "w"]
    assert book.names(tags=("daily", "it's 财务")) == ["w"]
    assert book.names(owners=("data",)) == ["w"]
    assert book.names(tags=("Daily",)) == []
    book.publish(tags=("hourly",))
    assert book.names(tags=("daily",)) == ["v"]
    assert [each.tags for each in book.queries.overview().workflows] == [
        ("daily", "data"),
        ("hourly",),
    ]


@pytest.mark.parametrize("more", [{}, {"states": ("FAILED",)}, {"workflow": "w"}])
def test_runs_have_the_newest_labels_of_their_workflow_even_after_its_deletion(more):
    book = Labeled()
    book.fail("r1")
    book.publish(tags=("daily",))
    book.do(DeleteWorkflow(20, "w"))
    for tag, found in (("daily", ["r1"]), ("hourly", [])):
        wanted = RunFilter(labels=Labels((tag,)), **more)
        assert [run.id for run in book.queries.runs(10, None, wanted)] == found


def test_alerts_go_to_the_rules_whose_labels_the_workflow_has():
    book = Labeled()
    book.publish(tags=("daily", "gold"), owners=("data",))
    book.route("by_tags", ("gold", "daily"))
    book.route("by_owner", owners=("data",))
    book.route("lacks_a_tag", ("daily", "hourly"))
    book.route("owner_is_no_tag", ("data",))
    book.route("other_name", ("daily",), scope="x*")
    book.fail("r1")
    assert [row[0] for row in book.waiting()] == ["by_tags", "by_owner"]


def test_labels_belong_to_the_identity_of_a_rule():
    book = Labeled()
    ids = [book.route("team", ("b", "a")), book.route("team", ("a", "b")), book.rule("failed")]
    assert ids == [1, 1, 2]
    assert [rule.tags for rule in list_rules(book.queries)] == [("a", "b"), ()]


@pytest.mark.parametrize(
    ("runs", "line"), [(1, "Owners: data, ops"), (2, "w: 2 failed (Owners: data, ops)")]
)
def test_a_message_names_the_owners(runs, line):
    book = Labeled()
    book.publish(owners=("data", "ops"))
    book.rule("failed")
    for number in range(runs):
        book.fail(f"r{number}")
    message = compose("c", "", *read_notification(book.queries, book.open(), 10))
    assert line in message.body.splitlines()
    assert to_document(message)["alerts"][0]["owners"] == ["data", "ops"]
