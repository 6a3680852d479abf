"""Every restore warns that the copy repeats the work of the original."""

from grampus.domain.cluster.member import Member
from grampus.ledger.ledger import Ledger
from grampus.server.bootstrap.restore_steps import steps_after_restore, steps_for_single_node


def test_the_first_step_warns_that_work_runs_twice(tmp_path):
    Ledger(tmp_path / "ledger.db").close()
    me = Member(1, "a", "127.0.0.1", 8470, 8471)
    assert "run twice" in steps_after_restore(tmp_path / "ledger.db", tmp_path, me)[0]
    assert "run twice" in steps_for_single_node(tmp_path, 0)[0]
