"""`grampus login` and `logout`, what other commands do with the login, and `connection put sso`."""

from __future__ import annotations

import io
import json
import os
import re
import sys
import webbrowser

import httpx
import pytest

from grampus.auth import passwords
from grampus.sdk.client import Client
from grampus.sdk.http.discovery import find_servers, publish
from grampus.sdk.http.saved_logins import SavedLogin, write_logins
from tests.integration.browsers import CHEAP, PASSWORD
from tests.integration.cli_node import TOKEN, caller, found
from tests.support.fakes.identity_provider import SECRET, providing


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setattr(passwords, "COSTS", CHEAP)
    monkeypatch.delenv("SSH_CONNECTION", raising=False)
    with found(tmp_path, monkeypatch) as node:
        yield node


@pytest.fixture
def call(node, capsys, monkeypatch):
    def run(*arguments, stdin=""):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin.encode())))
        return caller(capsys)(*arguments)

    return run


@pytest.fixture
def browser(node, call):
    """A browser in which anna has accepted her invitation."""
    _, out, _ = call("user", "add", "anna", "--role", "viewer", "--for", "*", "--yes")
    (invitation,) = re.findall(rf"^{node.url}/#invitation=(\w+)$", out, re.MULTILINE)
    with httpx.Client(base_url=f"{node.url}/api/v1", verify=False, trust_env=False) as client:
        answer = client.post("/login", json={"invitation": invitation, "password": PASSWORD})
        client.headers["Grampus-Login"] = answer.json()["login"]
        yield client


def who(call, *options):
    return json.loads(call("whoami", "-o", "json", *options)[1])["name"]


def test_a_code_from_the_console_logs_in_commands_and_clients(
    node, call, browser, tmp_path, monkeypatch
):
    def click(url):
        challenge = url.removeprefix(f"{node.url}/#/cli?challenge=")
        code = browser.post("/login/codes", json={"challenge": challenge}).json()["code"]
        monkeypatch.setattr(sys, "stdin", io.StringIO(f" {code}\r\n"))

    laptop = tmp_path / "laptop"
    monkeypatch.setenv("GRAMPUS_STATE", str(laptop))
    monkeypatch.setenv("BROWSER", "any")
    monkeypatch.setattr(webbrowser, "open", click)
    assert "no code was entered" in call("login", node.url, "--no-browser")[2]
    code, _, said = call("login", f"{node.url}/")
    assert (code, "as anna, until" in said) == (0, True), said
    assert (laptop / "logins.json").stat().st_mode & 0o777 == 0o600
    with Client() as client:
        assert who(call) == client.me().name == "anna"

    link = call("console", "--print")[1].strip()
    answer = browser.post("/login", json={"code": link.removeprefix(f"{node.url}/#code=")})
    assert answer.json()["user"] == "anna"

    (saved,) = json.loads((laptop / "logins.json").read_text())
    assert "is logged out" in call("logout")[2]
    code, _, said = call("logout")
    assert (code, "not logged in" in said) == (0, True)
    monkeypatch.setenv("GRAMPUS_TOKEN", saved["token"])
    code, _, said = call("whoami", "--server", node.url)
    assert (code, "grampus login" in said) == (4, True)


def test_a_password_logs_in_and_comes_before_the_token_of_the_own_node(call, browser, monkeypatch):
    code, _, said = call("login", "--user", "anna", stdin="wrong\n")
    assert (code, "is wrong" in said, "GRAMPUS_TOKEN" in said) == (4, True, False)
    assert call("login", "--user", "anna", stdin=f"{PASSWORD}\r\n")[0] == 0
    assert who(call) == "anna"
    monkeypatch.setenv("GRAMPUS_TOKEN", TOKEN)
    assert "commands use GRAMPUS_TOKEN" in call("login", "--user", "anna", stdin=PASSWORD)[2]
    assert who(call) == "user"
    monkeypatch.delenv("GRAMPUS_TOKEN")
    call("logout")
    assert who(call) == "user"
    assert [each["kind"] for each in browser.get("/tokens").json()["items"]] == ["browser"]
    assert "/#invitation=grampus_" in call("user", "invite", "anna")[1]


def test_there_is_no_login_without_users_or_without_tls(call):
    code, _, said = call("login")
    assert (code, "has no users" in said) == (4, True)
    code, _, said = call("login", "http://grampus.invalid:8470", "--user", "anna")
    assert (code, "in the clear" in said) == (2, True)


def test_a_login_goes_only_to_its_address_and_never_from_a_task(tmp_path):
    team, local = "https://team.invalid:8470", "http://127.0.0.1:8470"

    def chosen(*servers, **environ):
        return [(a.url, a.token) for a in find_servers(tmp_path, servers, environ=environ)]

    write_logins(tmp_path, [SavedLogin((team,), "anna", "t"), SavedLogin((local,), "bo", "l")])
    assert chosen() == [(team, "t")]
    assert chosen("https://team.invalid:8471") == [("https://team.invalid:8471", None)]
    assert chosen(GRAMPUS_RUN="r") == [(local, None)]
    assert chosen(GRAMPUS_TOKEN="of-a-node") == [(local, "of-a-node")]
    assert chosen(GRAMPUS_TOKEN="grampus_x") == [(team, "grampus_x")]
    publish(tmp_path, local, "node", os.getpid())
    assert chosen() == [(local, "node")]
    (tmp_path / "logins.json").write_text("{")
    assert chosen(team) == [(team, None)]


def test_storing_a_provider_prints_the_redirect_uri_and_tries_it(node, call):
    with providing() as idp:
        put = ("connection", "put", "sso", "oidc", "--issuer", idp.issuer, "--client", "grampus")
        code, _, said = call(*put, "--scopes", "email", "--scopes", "roles", stdin=f"{SECRET}\n")
        assert (code, f"{node.url}/sso/callback" in said, "warning" in said) == (0, True, False), (
            said
        )
        fields = node.vault.connection("sso").fields
        assert (fields["secret"], fields["scopes"]) == (SECRET, "email roles")
        assert SECRET not in call("connection", "show", "sso")[1]
        idp.faults["openid-configuration"] = 404
        assert "check the issuer" in call(*put, "--no-password")[2]
    for wrong, why in [
        (put, "secret is empty"),
        (put[:-2], "--client ID"),
        ((*put, "--provider-ca", __file__), "no certificate"),
        (("connection", "put", "db", "sql", "--client", "x"), "only for single sign-on"),
    ]:
        code, _, said = call(*wrong)
        assert (code, why in said) == (2, True), said
