"""Headers and queries in the templates of schedules, and fields that an event does not have."""

from __future__ import annotations

import pytest

from grampus.domain.schedules.event_request import read_request
from grampus.domain.schedules.event_schedule import check_event_schedule, decide_start
from grampus.domain.workflow import Param, Schedule

CREDENTIALS = (
    "Authorization Proxy-Authorization Cookie X-Gitlab-Token X-Hub-Signature-256 Stripe-Signature"
    " X-Api-Key X-Auth X-Shopify-Hmac-Sha256 Cf-Access-Jwt-Assertion Grampus-Login token api_key"
).split()
REQUEST = read_request(
    [("X-GitHub-Event", "push"), ("Via", "a"), ("via", "b")],
    [("source", "shop"), ("tag", "a"), ("tag", "b")],
    "hook_",
)
EVENT = {"action": "opened", "head": None, "commits": [], "issue": {"id": 1}}


def decide(where=None, value=None):
    params = None if value is None else {"x": value}
    schedule = Schedule(event="hook/a", overlap="queue", where=where, params=params)
    assert list(check_event_schedule(schedule)) == []
    return decide_start(schedule, (Param("x", type="json"),) if params else (), EVENT, 0, REQUEST)


def test_credentials_are_not_kept():
    given = [(name, "x") for name in (*CREDENTIALS, "x-event-key", "author")]
    given.append(("x-original-uri", "/hooks/a?token=hook_123"))
    kept = read_request(given, given, "hook_")
    assert kept.headers == kept.query == {"x-event-key": "x", "author": "x"}


@pytest.mark.parametrize(
    ("template", "value"),
    [
        ("{{ headers['X-GitHub-Event'] }}", "push"),
        ("{{ headers.x_github_event | upper }}", "PUSH"),
        ("{{ headers.get('VIA') }}", "a, b"),
        ("{{ 'X-GitHub-Event' in headers }}", True),
        ("{{ headers }}", {"x-github-event": "push", "via": "a, b"}),
        ("{{ query }}", {"source": "shop", "tag": ["a", "b"]}),
        ("{{ event }}", EVENT),
    ],
)
def test_params_can_use_the_request(template, value):
    assert decide(value=template).params == {"x": value}


@pytest.mark.parametrize(
    ("expression", "text"),
    [
        ("event.ref", "`event.ref` is missing (`event` has action, head, commits, issue)"),
        ("event.ref == 'main'", "`event.ref is defined and …`"),
        ("event.repository.id > 1", "`event.repository` is missing"),
        ("event.issue.id == event.head.id", "`event.head.id` is missing (`event.head` is null)"),
        ("event.commits[0].id == 1", "`event.commits[0]` is missing"),
        ("headers['X-Kind'] == 'a'", "`headers['X-Kind'] is defined"),
        ("query.token == 'a'", "it may be a credential"),
        ("[event.issue] | map(attribute='n') | first == 1", "no field `n`: test it with `is def"),
    ],
)
def test_a_missing_field_is_named(expression, text):
    template = f"{{{{ {expression} }}}}"
    for start in (decide(template), decide(value=template)):
        assert (start.outcome, text in start.reason) == ("failed", True), start.reason


def test_the_advice_for_a_missing_field_works():
    assert decide("{{ event.ref is defined and event.ref == 'main' }}").outcome == "skipped"
    assert decide(value="{{ event.ref | default(1) }}").params == {"x": 1}
