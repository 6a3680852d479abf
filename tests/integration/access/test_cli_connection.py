"""`grampus connection put`: what is given is stored, or refused with the reason."""

from __future__ import annotations

import json
import os
import sys
import threading

import pytest
import sqlalchemy

from grampus.cli import secret_input
from grampus.domain.secrets.secret_names import secret_names
from grampus.domain.templates.template import render
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.errors import SecretMissing, UsageError
from grampus.sdk.local_run.secrets import local_secrets
from grampus.tasks.masking.masks import Masks
from grampus.tasks.secret_values import SecretValues
from tests.integration.cli_node import caller, found

MAIL = ("smtp://mail.example.org", "--from", "bot@example.org")
KEY = "0123456789abcdef0123456789abcdef"


@pytest.fixture
def node(request, tmp_path, monkeypatch):
    with found(tmp_path, monkeypatch, getattr(request, "param", None)) as node:
        yield node


@pytest.fixture
def put(node, capsys, monkeypatch):
    """Runs `connection put c …` with a pipe as stdin, and returns exit code and stderr."""
    for name in ("NEEDED_WAIT_S", "OFFERED_WAIT_S", "NEXT_LINE_WAIT_S"):
        monkeypatch.setattr(secret_input, name, 0.05)

    def run(*arguments, data=b"", stays_open=False):
        reading, writing = os.pipe()
        with open(reading) as stdin, open(writing, "wb", buffering=0) as pipe:
            pipe.write(data)
            if not stays_open:
                pipe.close()
            monkeypatch.setattr(sys, "stdin", stdin)
            code, _, errors = caller(capsys)("connection", "put", "c", *arguments)
        return code, errors

    return run


def fields(node):
    return node.vault.connection("c").fields


def test_repeated_recipients_are_all_kept(node, put):
    assert put(*MAIL, "--to", "a@example.org,b@example.org", "--to", "c@example.org")[0] == 0
    assert fields(node)["to"] == "a@example.org,b@example.org,c@example.org"


def test_addresses_can_have_names(node, put):
    sender, to = "Grampus Alerts <bot@example.org>", '"Müller, Jörg" <j@example.org>'
    assert put(MAIL[0], "--from", sender, "--to", to)[0] == 0
    assert (fields(node)["from"], fields(node)["to"]) == (sender, to)


@pytest.mark.parametrize(
    "to", ["Doe, J <j@example.org>", "a@example.org b@example.org", '"A <a@example.org>', "A <a>"]
)
def test_unclear_addresses_are_refused_with_the_right_form(put, to):
    code, errors = put(*MAIL, "--to", to)
    assert code != 0
    assert "`Ops <ops@example.org>`" in errors


@pytest.mark.parametrize("stays_open", [False, True])
@pytest.mark.parametrize(
    ("url", "stored"),
    [
        ("redis://cache:6379/0", "redis://:pass%2Fword@cache:6379/0"),
        ("postgresql://db/dw", "postgresql://:pass%2Fword@db/dw"),
        ("postgresql:///dw?host=/run", "postgresql://:pass%2Fword@/dw?host=/run"),
        ("kafka://[::1]:1,b:2", "kafka://:pass%2Fword@[::1]:1,b:2"),
    ],
)
def test_a_password_is_used_without_a_user(node, put, url, stored, stays_open):
    assert put(url, data=b"pass/word\r\n\r\n", stays_open=stays_open)[0] == 0
    assert (fields(node)["url"], fields(node)["password"]) == (stored, "pass/word")


def test_a_password_that_takes_a_moment_is_waited_for(monkeypatch):
    reading, writing = os.pipe()
    with open(reading) as stdin, open(writing, "wb", buffering=0) as pipe:
        monkeypatch.setattr(sys, "stdin", stdin)
        threading.Timer(0.1, lambda: (pipe.write(b"password"), pipe.close())).start()
        assert secret_input.read_offered_line("password") == "password"


def test_a_password_for_mail_needs_a_user(put):
    code, errors = put(*MAIL, "--to", "a@example.org", data=b"password\n")
    assert (code, "smtp://USER@HOST" in errors) == (2, True)


@pytest.mark.parametrize(
    ("target", "data", "code", "text"),
    [
        ("redis://cache/0", b"", 0, "no password came on stdin"),
        ("https://api.example.org", b"", 0, "no header came on stdin"),
        ("postgresql://etl@db/dw", b"", 2, "nothing was stored"),
        ("slack", b"", 2, "nothing was stored"),
        ("redis://cache/0", b"half a pass", 2, "middle of a line"),
    ],
)
def test_an_idle_stdin_ends_the_wait(put, target, data, code, text):
    found, errors = put(target, data=data, stays_open=True)
    assert (found, text in errors) == (code, True)


def test_several_hosts_of_postgresql_are_stored_as_its_drivers_read_them(node, put):
    url = "postgresql+psycopg://etl@db1:5433,[::1],db3:5434/dw?target_session_attrs=read-write"
    assert put(url, data=b"password")[0] == 0
    stored = sqlalchemy.make_url(fields(node)["url"])
    assert stored.get_dialect()().create_connect_args(stored)[1] == {
        "host": "db1,::1,db3", "port": "5433,5432,5434", "user": "etl", "password": "password",
        "dbname": "dw", "target_session_attrs": "read-write",
    }  # fmt: skip
    assert (fields(node)["host"], fields(node)["port"]) == ("db1,::1,db3", "5433,5432,5434")


def test_several_hosts_of_other_schemes(node, put, capsys):
    assert put("mongodb://etl@a:1,b/dw", data=b"password")[0] == 0
    assert (fields(node)["host"], fields(node)["port"]) == ("a,b", "1,27017")
    assert "mongodb://etl:***@a:1,b/dw" in caller(capsys)("connection", "list")[1]
    assert "several hosts" in put("mysql://a:1,b:2/dw")[1]


@pytest.mark.parametrize("url", ["", "http://127.0.0.1:1/v2/enqueue"])
def test_the_routing_key_of_pagerduty_is_secret(node, put, capsys, url):
    assert put("pagerduty", data=f"{KEY}\n{url}\n".encode())[0] == 0
    assert fields(node)["routing_key"] == KEY
    assert fields(node)["url"] == (url or "https://events.pagerduty.com/v2/enqueue")
    (shown,) = json.loads(caller(capsys)("connection", "show", "c", "-o", "json")[1])
    assert shown["fields"]["routing_key"] == "***"
    assert "integration key" in put("pagerduty")[1]


@pytest.mark.parametrize(
    ("url", "template", "text"),
    [
        ("postgresql://db/dw", "{{ connections.c.port }}", "5432"),
        ("mysql+pymysql://db/dw", "{{ connections.c.port }}", "3306"),
        ("https://api.example.org", "{{ connections.c.port }}", "443"),
        ("postgresql://db/dw", "{{ connections.c.port | default(6432) }}", "6432"),
        ("postgresql://db:1/dw", "{{ connections.c.port | default(6432) }}", "1"),
        ("postgresql://db/dw", "{{ connections.c.user | default('me') }}", "me"),
        ("x://db", "{{ connections.c.user if connections.c.user is defined else '-' }}", "-"),
        ("x://db", "{{ connections.c.port }}", None),
        ("x://db", "{{ connections.c.prot | default(1) }}", None),
        ("x://db", "{{ connections.d.port | default(1) }}", None),
        ("x://db", "{{ connections.c.user | default(1) }}{{ connections.c.user }}", None),
    ],
)
def test_fields_that_a_url_lacks(node, put, url, template, text):
    put(url, "--no-password")
    task = Task("a", Shell("true"), env={"X": template})
    used, workflow = secret_names(task), Workflow("w", (task,))
    if text is None:
        with pytest.raises(SecretMissing):
            node.vault.read("w", used.names, used.defaulted)
        with pytest.raises(UsageError), local_secrets(workflow, {}, {"c": url}):
            pass
        return
    values = SecretValues(node.vault.read("w", used.names, used.defaulted))
    assert render(template, values.scope(), False) == text
    with local_secrets(workflow, {}, {"c": url}) as local:
        assert local.of_task(task) == values


@pytest.mark.parametrize("password", ["sales12", "sales123"])
def test_a_password_is_masked_however_short_it_is(node, put, password):
    code, errors = put("mysql://etl@db/dw", data=f"{password}\n".encode())
    assert (code, "warning" in errors) == (0, False)
    stored = fields(node)
    masks = Masks({f"connections.c.{name}": stored[name] for name in ("url", "password")})
    assert masks.mask_text(stored["password"]) == "*" * len(password)
    assert password not in masks.mask_text(stored["url"])
