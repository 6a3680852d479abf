"""The checks of `make soak-lifetime` find unexplained elections and leaks."""

import pytest

from tests.soak.cluster.lifetime.causes import Planted, mismatches, read_elections
from tests.soak.cluster.lifetime.levels import Level, Subject, lowest, rises

LOG = """\
2030-01-01 10:00:00,000 INFO grampus.consensus.turns: this server leads in term 2
2030-01-01 10:00:30,000 INFO grampus.consensus.turns: server b leads in term 3
"""


def test_elections_and_faults_have_to_match():
    (won,) = read_elections({"a": LOG})
    kill = Planted("kill", won.at - 1, won.at + 1, (1,))

    def found(*elections):
        return " ".join(mismatches(elections, [kill]))

    assert found(won) == ""
    assert "caused 0 elections" in found()
    assert "caused 2 elections" in found(won, won._replace(term=3))
    assert "without a planted cause" in found(won, won._replace(at=won.at + 2, term=3))
    assert "don't rise" in found(won, won._replace(winner="b"))


@pytest.mark.parametrize("subject", [Subject("a"), Subject("a", 7, "server")], ids=str)
@pytest.mark.parametrize("what", Level._fields)
def test_only_a_lasting_rise_is_a_leak(subject, what):
    level = Level(100, 100, 100, 100)
    low, high = {subject: level}, {subject: level._replace(**{what: 400})}
    assert not list(rises(low, lowest([high, low])))
    assert list(rises(low, lowest([high, high]))) == [
        f"{what} of {subject} has risen from 100 to 400"
    ]
