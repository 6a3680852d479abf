"""A preflight replays recorded requests, also to a program of your own."""

import asyncio
from contextlib import suppress

import pytest

from grampus.api.service_calls import ServiceReply
from grampus.domain.answer_quality import Quality
from grampus.errors import ServerUnreachable
from grampus.ledger.services.queries.preflights import Preflight, Revision
from grampus.server.preflight.calls import Calls
from grampus.server.preflight.recorded import MAX_REQUESTS, choose_requests
from grampus.server.preflight.replay import Replay
from grampus.server.preflight.rules import judge_example
from tests.unit.datasets.test_records_table import BINARY, CSV, record


def verdict_for(count, live, following):
    """The versions answer the first requests with these statuses, and the others with 200."""

    async def ask(call):
        statuses = live if call.credentials["Grampus-Revision"] == "1" else following
        status = dict(enumerate(statuses)).get(int(call.json), 200)
        if status is Quality.EMPTY:
            return ServiceReply(200, b'{"error": null}', output=status)
        return ServiceReply(status, b'{"error": "private"}')

    revisions = (Revision(n, f"m@{n}", "", answers_since=0, has_own_program=True) for n in (1, 2))
    preflight, calls = Preflight("web", *revisions, 0, 0, 0, True), Calls("web", "", ask, None)
    recorded = choose_requests("web", map(record, [0, 0, 0, *range(count)]))
    for _ in range(9):
        with suppress(ServerUnreachable):
            return asyncio.run(Replay(preflight, calls).run(recorded)).verdict
    return None


@pytest.mark.parametrize(
    ("count", "live", "following", "reason"),
    [
        (999, [], [], f"it handled {MAX_REQUESTS} of"),
        (5, [], [400], "it handled 4 of 5"),
        (5, [], [502], "it handled 4 of 4"),
        (5, [], [400, 500], "it refused or failed on 2 of 5"),
        (5, [400, 400], [400, 400], "it handled 3 of 3"),
        (5, [401] * 4, [401] * 4, "it handled 1 of 1"),
        (5, [], [Quality.EMPTY] * 4, "it handled 5 of 5"),
        (5, [Quality.EMPTY] * 5, [Quality.EMPTY] * 5, "it handled 5 of 5"),
        (5, [Quality.EMPTY], [Quality.EMPTY] * 5, "all its answers had empty values"),
        (100, [], [400] * 5, "it handled 95"),
        (100, [], [400] * 6, "it refused 6"),
    ],
)
def test_verdicts(count, live, following, reason):
    verdict = verdict_for(count, live, following)
    assert verdict.reason.startswith(reason)
    assert verdict.has_passed == ("handled" in reason)
    assert "private" not in verdict.reason


def test_a_version_that_keeps_crashing_never_passes():
    assert verdict_for(5, [], [502, 502]) is None


def test_requests_are_sent_in_their_own_format():
    left_out = [
        record(1, status=400), record(None), record(1, has_query=True), record(1, duration_ms=1e6),
        record(1, path=b"/v2/models/web/versions/1/infer"), record(1, path=b"/%2e%2e/other"),
    ]  # fmt: skip
    sent = [record(CSV, is_csv=True), record(b"--ab\r\n"), record(BINARY, is_lenient=True)]
    assert [list(x.headers.values()) for x in choose_requests("web", left_out + sent)] == [
        ["text/csv"],
        ['multipart/form-data; boundary="ab"'],
        ["true", str(len(BINARY) - 15), "application/octet-stream"],
    ]


def test_a_refused_example_is_reported_with_the_models_error():
    refusal = ServiceReply(400, b'{"error": "area is missing"}')
    verdict = judge_example("price", "the example", [refusal])
    assert not verdict.has_passed
    assert verdict.reason.startswith("it refused the example (area is missing). To serve it anyway")
    assert judge_example("price", "the example", [refusal, ServiceReply(200, b"")]).has_passed
