"""Members of a gang that can't connect."""

import socket

import pytest

from grampus.worker.staging.booked import member_routes
from tests.support.looped import looped


@pytest.mark.parametrize(("failures", "reports"), [(0, 0), (1, 0), (3, 2)])
@looped
async def test_a_member_is_named_from_its_second_silence_until_it_answers(
    failures, reports, monkeypatch
):
    answers, told = {"a:30000": [""], "c:30003": ["no response"] * failures + [""]}, []

    async def probe(member):
        return answers[member].pop(0)

    monkeypatch.setattr(member_routes, "PAUSE_S", 0)
    monkeypatch.setattr(member_routes, "probe", probe)
    await member_routes.report_unreached(
        ["a:30000", "b:30001", "b:30002", "c:30003"], 1, told.append
    )
    named = "member 1 can't connect to member 3 at c:30003 (no response)"
    assert [each.partition(".")[0] for each in told] == [named] * reports + [""]


@looped
async def test_a_refusal_counts_as_an_answer_and_silence_does_not(monkeypatch):
    with socket.socket() as far:
        far.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{far.getsockname()[1]}"
        monkeypatch.setattr(member_routes, "member_address", lambda host, token: address)
        assert await member_routes.probe("127.0.0.1:30000") == ""
        far.listen(0)
        monkeypatch.setattr(member_routes, "PROBE_S", 0.1)
        with socket.create_connection(far.getsockname()):  # A full backlog drops packets.
            assert await member_routes.probe("127.0.0.1:30000") == "no response"
