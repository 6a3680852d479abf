"""`cluster remove` and `cluster replace` wait for copies, and ask before they lose a file."""

from math import inf
from unittest.mock import Mock

import pytest

from grampus.cli.cluster import membership
from grampus.domain.health.files import NOT_YET, TO_ACCEPT_LOSS
from grampus.errors import NoQuorum, NotFound, NotLeader, OutcomeUnknown, Refused

WAIT = Refused(f"{NOT_YET}: d still lacks 2 stored files. Keep a running, and try again")
LOSS = Refused(f"a may have the only copy of 1 stored file (model m). {TO_ACCEPT_LOSS}")


def give_up(*answers, deadline=inf, may_ask=False):
    """Returns for each request whether it has accepted a loss."""
    client = Mock(**{"change_member.side_effect": [*answers, None]})
    membership._give_up(client, "a", "remove", deadline, may_ask=may_ask, accept_loss=False)
    return [call.kwargs["accept_loss"] for call in client.change_member.mock_calls]


def test_it_waits_for_copies_until_the_deadline(capsys):
    assert give_up(WAIT, WAIT) == [False] * 3
    assert capsys.readouterr().err == "waiting, because d still lacks 2 stored files\n"
    with pytest.raises(Refused, match="Keep a running"):
        give_up(WAIT, deadline=0)


def test_it_goes_on_waiting_when_another_server_leads(monkeypatch):
    monkeypatch.setattr(membership, "PAUSE_S", 0)
    deposed = NotLeader("this server is no longer the leader: try again")
    assert give_up(WAIT, deposed, WAIT) == [False] * 4
    with pytest.raises(NotLeader):
        give_up(deposed, deadline=0)


def test_it_asks_the_next_leader_when_one_dies(monkeypatch):
    monkeypatch.setattr(membership, "PAUSE_S", 0)
    died, election, gone = OutcomeUnknown("no answer"), NoQuorum("no leader"), NotFound("no a")
    assert len(give_up(WAIT, election, died, election, WAIT)) == 6
    assert len(give_up(died, election, gone)) == 3
    for error in (election, gone):
        with pytest.raises(type(error)):
            give_up(error)
    monkeypatch.setattr(membership, "NO_LEADER_S", 0)
    with pytest.raises(NoQuorum):
        give_up(WAIT, election)


def test_only_a_person_who_was_told_accepts_a_loss(monkeypatch, capsys):
    monkeypatch.setattr(membership, "confirm", confirm := Mock())
    with pytest.raises(Refused, match="--accept-loss"):
        give_up(LOSS)
    assert give_up(LOSS, may_ask=True) == [False, True]
    assert "(model m)" in capsys.readouterr().err
    confirm.assert_called_once_with("Lose these files for good?", yes=False)
