"""Messages to real receivers on this machine: a web server and a mail server that answer rightly,
wrongly, slowly, or not at all."""

from __future__ import annotations

import asyncio
import base64
import gzip
import socket
import ssl
from contextlib import closing
from email.utils import formatdate
from pathlib import Path

import pytest

from grampus.clock import SystemClock
from grampus.domain.secrets.connection import Connection, ConnectionKind
from grampus.errors import SecretMissing
from grampus.ledger.alerts.views import AlertView, NotificationView
from grampus.rpc.certificates import Authority, certificate_request, create_authority, new_key
from grampus.scheduler.core.notifications import TryResult, end_try
from grampus.server.alerts.delivery import Delivery
from grampus.server.alerts.message import Message
from tests.support.fakes.receivers import Answer, MailReceiver, receiving

CONSOLE = "http://127.0.0.1:8470"
#: What a task may print, and what none of the receivers may obey.
NASTY = "<!channel> <https://evil.example|click> @here *bold* &amp;\r\nBcc: all@example.org\x1b[2J"


def view(**more: object) -> NotificationView:
    values: dict[str, object] = {
        "id": 7, "channel": "team", "state": "sending", "tries": 1, "epoch": 3, "next": None,
        "waited": 0, "is_repeated": False, "error": "", "alerts": 1, "is_test": False, "opened": 0,
        "ended": None,
    } | more  # fmt: skip
    return NotificationView(**values)  # type: ignore[arg-type]


def failure(text: str = "ValueError: bad", run: str = "r1") -> AlertView:
    return AlertView(1, "failed", "etl", run, "load", text, 0, 192_000, False)


async def no_runs(workflow: str, message: Message) -> TryResult:
    raise AssertionError


def deliver(
    kind: str, fields: dict[str, str], *alerts: AlertView, seconds: float = 20, **more: object
) -> TryResult:
    """Sends one message through a connection with these fields."""

    class Connections:
        def connection(self, name: str) -> Connection:
            return Connection(ConnectionKind(kind), fields)

    clock = SystemClock()
    delivery = Delivery("c1", Connections(), clock, lambda: CONSOLE, no_runs)
    alerts = alerts or (failure(),)
    seen = view(**{"alerts": len(alerts)} | more)
    deadline = clock.ticks() + round(seconds * 1000)
    return asyncio.run(delivery.deliver(seen, list(alerts), deadline))


def mail_fields(server: MailReceiver, login: str = "") -> dict[str, str]:
    return {
        "url": f"smtp://{login}127.0.0.1:{server.port}",
        "from": "grampus@example.org", "to": "ann@example.org, bob@example.org",
    }  # fmt: skip


def test_a_webhook_gets_what_programs_need() -> None:
    with receiving() as web:
        fields = {"url": web.url, "header": "Authorization: Bearer abcdefgh"}
        assert deliver("webhook", fields) == TryResult()
    (request,) = web.received
    assert request.headers["authorization"] == "Bearer abcdefgh"
    assert request.headers["idempotency-key"] == request.body["dedup_key"] == "grampus-c1-7"
    assert request.body["title"] == "etl failed at load: ValueError: bad"
    assert request.body["url"] == f"{CONSOLE}/#/runs/r1/load"
    (alert,) = request.body["alerts"]
    assert (alert["event"], alert["run"], alert["reason"]) == ("failed", "r1", "ValueError: bad")


def test_slack_shows_text_of_users_as_it_is() -> None:
    with receiving() as web:
        assert deliver("slack", {"url": web.url}, failure(NASTY)) == TryResult()
    body = web.received[0].body
    assert body["mrkdwn"] is False
    assert "&lt;!channel&gt; &lt;https://evil.example|click&gt; @\u200bhere" in body["text"]
    assert not {"<", ">", "\x1b", "\r"} & set(body["text"])


def test_a_mail_tells_what_failed_and_what_to_type() -> None:
    server = MailReceiver()
    assert deliver("mail", mail_fields(server, "ann:secret-word@")) == TryResult()
    (mail,) = server.mails
    assert mail["Subject"] == "etl failed at load: ValueError: bad"
    assert mail["Message-ID"] == "<grampus-c1-7@example.org>"
    text = mail.get_content()
    assert "grampus run logs r1 load" in text
    assert "grampus run retry r1" in text
    assert len(server.logins) == 1
    server.close()


@pytest.fixture
def tls(tmp_path: Path) -> tuple[ssl.SSLContext, Path]:
    """Returns the context of a server whose name is localhost, and the file with its authority."""
    now = SystemClock().now()
    certificate, key = create_authority("test", now)
    own = new_key()
    issued = Authority(certificate, key).issue_for_pages(certificate_request(own), "mail", [], now)
    for name, content in (("ca.pem", certificate), ("mail.pem", issued), ("mail.key", own)):
        (tmp_path / name).write_bytes(content)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "mail.pem", tmp_path / "mail.key")
    return context, tmp_path / "ca.pem"


def test_a_password_is_sent_only_to_a_server_with_a_valid_certificate(
    tls: tuple[ssl.SSLContext, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    context, authority = tls
    server = MailReceiver(context)
    fields = mail_fields(server, "ann:secret-word@")
    assert "CERTIFICATE_VERIFY_FAILED" in deliver("mail", fields).error
    assert server.logins == []
    # A relay without a login: encryption is better than none.
    assert deliver("mail", mail_fields(server)) == TryResult()
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(authority))
    assert deliver("mail", fields) == TryResult()
    assert (len(server.logins), server.over_tls) == (1, [True, True])
    server.close()


@pytest.mark.parametrize(
    ("method", "sent"), [("PLAIN", ["\0jörg\0pässword"]), ("LOGIN", ["jörg", "pässword"])]
)
@pytest.mark.parametrize(("answer", "error"), [("235 welcome", ""), ("535 wrong", "535 wrong")])
def test_a_login_may_have_any_character(
    method: str, sent: list[str], answer: str, error: str
) -> None:
    with closing(MailReceiver(EHLO=f"250-test\r\n250 AUTH {method}", AUTH=answer)) as server:
        result = deliver("mail", mail_fields(server, "j%C3%B6rg:p%C3%A4ssword@"))
    assert [base64.b64decode(line).decode() for line in server.logins] == sent
    assert result.error.partition(": ")[2] == error
    assert len(server.mails) == (not error)


def test_a_mail_server_with_tls_from_the_beginning(
    tls: tuple[ssl.SSLContext, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    context, authority = tls
    server = MailReceiver(context, is_wrapped=True)
    fields = mail_fields(server, "ann:secret-word@")
    fields["url"] = fields["url"].replace("smtp://", "smtps://")
    assert "CERTIFICATE_VERIFY_FAILED" in deliver("mail", fields).error
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(authority))
    assert deliver("mail", fields) == TryResult()
    assert server.over_tls == [True]
    server.close()


def test_line_breaks_of_users_make_no_mail_headers() -> None:
    server = MailReceiver()
    assert deliver("mail", mail_fields(server), failure(NASTY + "ü" * 300)) == TryResult()
    (mail,) = server.mails
    assert mail["Bcc"] is None
    assert "Bcc: all@example.org" in mail["Subject"]
    assert "\x1b" not in mail.get_content()
    server.close()


def test_many_failures_are_counted_and_the_first_described() -> None:
    alerts = [failure(f"row {number % 50}", f"r{number}") for number in range(500)]
    with receiving() as web:
        deliver("webhook", {"url": web.url}, *alerts, alerts=1_500, is_repeated=True)
    body = web.received[0].body
    assert body["title"] == "1500 runs failed: etl"
    assert body["may_have_come_before"] is True
    assert "You may have received this message before." in body["text"]
    assert body["text"].count("etl failed at load") == 10
    assert (
        "- etl failed at load: row 9 (10 times)\n  http://127.0.0.1:8470/#/runs/r9/load"
        in body["text"]
    )
    assert "and 1400 more" in body["text"]
    assert len(body["text"]) <= 3_000


def story(*events: str, run: str = "r1") -> list[AlertView]:
    """Returns alerts about one run, in this order."""
    return [
        AlertView(number, event, "etl", run, "load", f"why {event}", 0, 192_000, False)
        for number, event in enumerate(events, 1)
    ]


@pytest.mark.parametrize(
    ("events", "title"),
    [
        (("retry", "failed"), "etl failed at load: why failed"),
        (("retry", "late", "failed"), "etl failed at load: why failed"),
        (("failed", "late"), "etl failed at load: why failed"),
        (("failed", "recovered"), "etl succeeds again, 3m12s after it failed"),
        (("lost", "late"), "etl is late: why late"),
    ],
)
def test_several_alerts_about_one_run_are_told_as_one(events: tuple[str, ...], title: str) -> None:
    with receiving() as web:
        deliver("webhook", {"url": web.url}, *story(*events))
    body = web.received[0].body
    assert body["title"] == title
    assert body["url"] == f"{CONSOLE}/#/runs/r1/load"
    assert "grampus run" in body["text"]
    assert body["text"].count("\n- ") == len(events) - 1
    assert [alert["event"] for alert in body["alerts"]] == list(events)


def test_retries_of_many_runs_do_not_hide_a_failure() -> None:
    retries = [
        AlertView(1, "retry", "etl", f"r{n}", "load", f"no {n}", 0, None, False) for n in range(20)
    ]
    with receiving() as web:
        deliver("webhook", {"url": web.url}, *retries, failure("the reason"))
    body = web.received[0].body
    assert body["title"] == "21 alerts: 1 failed, 20 tried again (etl)"
    assert "- etl failed at load: the reason" in body["text"]


@pytest.mark.parametrize(
    ("answer", "shown", "retry_after"),
    [
        (Answer(404, body="no_service for /hook/secret-part"), "404: no_service for /***", 0),
        (Answer(429, {"Retry-After": "120"}, "slow down"), "429: slow down", 120_000),
        (Answer(500, body=""), "500", 0),
        (Answer(503, body=""), "503", 0),
    ],
)
def test_an_answer_that_is_no_yes_is_reported(answer: Answer, shown: str, retry_after: int) -> None:
    with receiving(answer) as web:
        assert deliver("webhook", {"url": web.url}) == TryResult(
            f"127.0.0.1:{web.port} responded with status {shown}", False, retry_after
        )


@pytest.mark.parametrize(
    "echo",
    [
        "no hook T0AAAAAA1",
        "no token xoxb-12345678 here",
        "no token eG94Yi0xMjM0NTY3OA== here",
        f"{'x' * 190} xoxb-12345678",  # Cut in the middle.
        "no pass+word",
        "no pass%2Bword",
    ],
)
def test_no_part_of_an_address_is_in_an_error(echo: str) -> None:
    with receiving(Answer(404, body=echo)) as web:
        url = f"http://ann:pass%2Bword@127.0.0.1:{web.port}/services/T0AAAAAA1?key=xoxb-12345678"
        error = deliver("webhook", {"url": url}).error
    assert "***" in error or "…" in error
    assert not any(part in error for part in ("T0AAAA", "xoxb", "eG94", "pass"))
    server = MailReceiver(MAIL=f"550 {echo}")
    fields = mail_fields(server) | {"url": f"smtp://ann:xoxb-12345678@127.0.0.1:{server.port}"}
    assert "xoxb" not in deliver("mail", fields).error
    server.close()


def test_a_date_to_come_again_is_understood() -> None:
    when = formatdate(SystemClock().now() / 1000 + 600, usegmt=True)
    with receiving(Answer(429, {"Retry-After": when})) as web:
        assert 500_000 < deliver("webhook", {"url": web.url}).retry_after <= 600_000


def test_redirects_are_not_followed() -> None:
    with receiving() as other, receiving(Answer(307, {"Location": other.url})) as web:
        result = deliver("slack", {"url": web.url})
        assert result.error.startswith(
            f"127.0.0.1:{web.port} redirects to 127.0.0.1:{other.port} (status 307), which is not"
        )
        assert (len(web.received), other.received) == (1, [])


def test_a_receiver_that_is_silent_may_have_the_message() -> None:
    with receiving(Answer(delay=30)) as web:
        result = deliver("webhook", {"url": web.url}, seconds=1)
        assert result == TryResult(f"127.0.0.1:{web.port} did not respond within 1 s", True)
    server = MailReceiver(END="")
    assert deliver("mail", mail_fields(server), seconds=1).may_have_arrived
    server.close()
    server = MailReceiver(hello="")
    assert deliver("mail", mail_fields(server), seconds=1) == TryResult(
        f"127.0.0.1:{server.port} did not respond within 1 s"
    )
    server.close()


def test_nobody_listens() -> None:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
        result = deliver("webhook", {"url": f"http://127.0.0.1:{port}/x"})
        assert result.error.startswith(f"127.0.0.1:{port} cannot be reached")
        assert not result.may_have_arrived
        result = deliver("mail", {"url": f"smtp://127.0.0.1:{port}", "from": "a@b", "to": "c@d"})
        assert result.error == f"127.0.0.1:{port}: Connection refused"
        assert not result.may_have_arrived


def test_an_answer_that_is_not_http_is_named() -> None:
    server = MailReceiver(hello="220 mail\r\n")
    result = deliver("webhook", {"url": f"http://127.0.0.1:{server.port}/x"}, seconds=5)
    assert result == TryResult(f"127.0.0.1:{server.port}: its response is not HTTP", True)
    server.close()


@pytest.mark.parametrize(
    ("command", "answer"),
    [
        ("MAIL", "550 who?"),
        ("RCPT", "550 no such user"),
        ("DATA", "451 later"),
        ("END", "554 spam"),
    ],
)
def test_a_mail_server_that_refuses_has_no_mail(command: str, answer: str) -> None:
    server = MailReceiver(**{command: answer})
    result = deliver("mail", mail_fields(server))
    assert result.error.startswith(f"127.0.0.1:{server.port}: ")
    assert answer in result.error
    assert not result.may_have_arrived
    server.close()


def test_a_server_that_stood_still_sends_nothing() -> None:
    with receiving() as web:
        assert deliver("webhook", {"url": web.url}, seconds=-1).error
        assert web.received == []


def test_a_connection_that_is_missing_is_an_error_of_the_try() -> None:
    class Connections:
        def connection(self, name: str) -> Connection:
            raise SecretMissing(f"connections.{name}", "there is no connection team")

    delivery = Delivery("c1", Connections(), SystemClock(), lambda: "", no_runs)
    result = asyncio.run(delivery.deliver(view(), [failure()], 0))
    assert result == TryResult("there is no connection team")


@pytest.mark.parametrize(
    "text",
    [
        "=?utf-8?q?x=0D=0AReply-To:_other@example.org=0D=0A=0D=0AOther?=",
        "größe =?utf-8?b?DQpCY2M6IGFAYg==?= " + "x" * 80,
        "long " * 20 + "end",
    ],
)
def test_the_subject_is_the_title_whatever_it_contains(text):
    with closing(MailReceiver()) as server:
        assert deliver("mail", mail_fields(server), failure(text)) == TryResult()
    (mail,) = server.mails
    assert mail["Subject"] == f"etl failed at load: {text}"
    assert (mail["Reply-To"], mail["Bcc"], mail["Auto-Submitted"]) == (None, None, "auto-generated")


def test_escape_sequences_are_removed_whole():
    text = "\x1b[1;31mno such\x1b(B\x1b[m \x1b]8;;http://x\x1b\\table\x1b]8;;\x07\x1b[2K"
    with receiving() as web:
        deliver("webhook", {"url": web.url}, failure(text))
    assert web.received[0].body["title"] == "etl failed at load: no such table"


def test_names_are_in_the_headers_and_not_in_the_envelope():
    with closing(MailReceiver()) as server:
        names = {"from": "Alerts Inc. <bot@example.org>", "to": '"Müller, J" <j@example.org>'}
        assert deliver("mail", mail_fields(server) | names) == TryResult()
    (mail,) = server.mails
    assert server.commands[1:3] == ["mail FROM:<bot@example.org>", "rcpt TO:<j@example.org>"]
    assert mail["From"].addresses[0].display_name == "Alerts Inc."
    assert mail["To"].addresses[0].display_name == "Müller, J"
    assert mail["Message-ID"] == "<grampus-c1-7@example.org>"


@pytest.mark.parametrize("answers", [{}, {"QUIT": "500 what?"}, {"QUIT": ""}, {"MAIL": "550 no"}])
def test_a_session_ends_with_quit_whose_answer_does_not_count(answers, monkeypatch):
    monkeypatch.setattr("grampus.server.alerts.mail.QUIT_TIMEOUT_S", 0.05)
    with closing(MailReceiver(**answers)) as server:
        assert bool(deliver("mail", mail_fields(server)).error) == ("MAIL" in answers)
    assert server.commands[-1].upper() == "QUIT"


def test_only_deferred_recipients_are_tried_again():
    with closing(MailReceiver()) as server:
        fields = mail_fields(server) | {"to": "ok@x.org, typo@x.org, later@x.org"}
        server.refusals = {"typo@x.org": "550 no such user", "later@x.org": "450 greylisted"}
        first = deliver("mail", fields, parts=())
        assert "typo@x.org, later@x.org were refused: 550 no such user; 450 grey" in first.error
        assert not first.is_final
        server.refusals, server.commands = {}, []
        second = deliver("mail", fields, parts=first.parts)
    assert [line for line in server.commands if "TO:" in line] == ["rcpt TO:<later@x.org>"]
    assert second.error.endswith(": typo@x.org was refused: 550 no such user")
    assert second.is_final
    assert len(server.mails) == 2


def test_a_compressed_refusal_is_readable():
    packed = Answer(403, {"Content-Encoding": "gzip"}, gzip.compress(b"no key" + b" " * 10**6))
    with receiving(packed) as web:
        assert deliver("webhook", {"url": web.url}).error.endswith("status 403: no key")
    assert web.received[0].headers["accept-encoding"] == "identity"


@pytest.mark.parametrize("kind", ["slack", "discord", "teams", "webhook"])
@pytest.mark.parametrize("status", [400, 413])
def test_a_refused_message_is_sent_once_more_in_a_short_form(kind, status):
    alerts = [failure(f"row {number}", f"r{number}") for number in range(20)]
    with receiving(Answer(status, body="too long"), Answer()) as web:
        result = deliver(kind, {"url": web.url}, *alerts)
    whole, short = (str(each.body) for each in web.received)
    assert ("row 5" in whole, "row 5" in short, "20 runs failed" in short) == (True, False, True)
    assert end_try(0, view(), 1, result).outcome == "sent"
    assert result.error.startswith("only its title has arrived")
    with receiving(Answer(status)) as web:
        result = deliver(kind, {"url": web.url}, *alerts)
    assert end_try(0, view(), 1, result).outcome == "undeliverable"


def test_discord_is_asked_to_confirm():
    with receiving() as web:
        assert deliver("discord", {"url": f"{web.url}/slack?thread_id=5"}) == TryResult()
    assert web.received[0].path == "/hook/secret-part?thread_id=5&wait=true"


def test_pagerduty_gets_each_event_once_and_its_key_stays_secret():
    key = "0123456789abcdef0123456789abcdef"
    alerts = [AlertView(n, "failed", f"w{n}", "r", "", "x", 0, 1, False) for n in range(3)]
    answers = Answer(202), Answer(429, body=f"slow down, {key}"), Answer(202)
    with receiving(*answers) as web:
        fields = {"url": web.url, "routing_key": key}
        first = deliver("pagerduty", fields, *alerts, parts=())
        assert first.error.endswith("429: slow down, ***")
        assert deliver("pagerduty", fields, *alerts, parts=first.parts) == TryResult()
    assert [each.body["payload"]["component"] for each in web.received] == ["w0", "w1", "w1", "w2"]
    assert {each.body["routing_key"] for each in web.received} == {key}


@pytest.mark.parametrize(("reply", "error"), [("421 try later", "421 try later"), ("500 what", "")])
def test_a_host_without_a_domain_greets_with_the_senders(monkeypatch, reply, error):
    monkeypatch.setattr("socket.gethostname", lambda: "box")
    with closing(MailReceiver(EHLO=reply)) as server:
        result = deliver("mail", mail_fields(server) | {"from": "grampus@shop.example"})
    assert server.commands[0] == "ehlo shop.example"
    assert result.error.partition(": ")[2] == error
