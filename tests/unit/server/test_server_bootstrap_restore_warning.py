"""Every restore warns that the copy repeats the work of the original."""

from contextlib import closing

from grampus.domain.cluster.member import Member
from grampus.domain.workflow import Schedule
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.access.queries import read_table
from grampus.ledger.ledger import Ledger
from grampus.ledger.restores.queries import list_held
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.server.bootstrap.repeated_work import mark_repeated_work
from grampus.server.bootstrap.restore_steps import steps_after_restore, steps_for_single_node
from tests.support.worlds.runs_book import Book


def test_the_first_step_warns_that_work_runs_twice(tmp_path):
    Ledger(tmp_path / "ledger.db").close()
    me = Member(1, "a", "127.0.0.1", 8470, 8471)
    assert "run twice" in steps_after_restore(tmp_path / "ledger.db", tmp_path, me)[0]
    assert "run twice" in steps_for_single_node(tmp_path, 0)[0]


def test_a_cluster_with_peers_needs_no_tokens(tmp_path):
    Ledger(tmp_path / "ledger.db").close()
    me = Member(1, "a", "127.0.0.1", 8470, 8471)
    text = "\n".join(steps_after_restore(tmp_path / "ledger.db", tmp_path, me, (me.address,)))
    assert ("usual commands" in text, "ca.pem" in text, "--join" in text) == (True, True, False)


def test_a_snapshot_of_the_previous_release_is_listed_and_held(tmp_path):
    book, path = (
        Book(version=OLDEST_APPLIED, schedule=Schedule(every=60_000)),
        tmp_path / "ledger.db",
    )
    book.submit("r")
    users = ["anna"]
    for name in users:
        book.do(AddPerson(1, name))
    book.ledger.database.copy_to(path)
    work = mark_repeated_work(path, 200_000, hold=True)
    assert [(run.id, run.state) for run in work.runs] == [("r", "RUNNING")]
    assert [(due.schedule, due.count) for due in work.ticks] == [("w", 3)]
    with closing(Ledger(path)) as ledger:
        queries = RunQueries(ledger.database, GraphCache())
        assert [each.id for each in list_held(queries)] == ["r"]
        assert list(read_table(queries).held) == [each.name for each in work.users] == users
