"""Starting a file that is the same as production changes nothing at all."""

from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.deployments.commands import ApplyToStart
from grampus.ledger.runs.commands import ApplyWorkflow2, DeleteWorkflow, Refusal, pack_definition
from tests.support.worlds.runs_book import Book


def start(book, command, folder="here"):
    packed = pack_definition(Workflow("w", (Task("a", Shell(command)),)).content())
    return book.do(ApplyToStart(5, "w", folder, ApplyWorkflow2(5, "w", 1, packed)))


def test_a_folder_gets_a_name_only_once_production_has_given_it_up():
    book = Book(Task("a", Shell("x")))
    assert tuple(start(book, "x")) == (1, False)
    assert isinstance(start(book, "y"), Refusal)
    book.do(DeleteWorkflow(6, "w"))
    assert [tuple(start(book, command)) for command in "yz"] == [(2, True), (3, True)]
    assert tuple(start(book, "z", "there")) == (3, False)
    assert isinstance(start(book, "y", "there"), Refusal)
    assert tuple(start(book, "y")) == (4, True)
