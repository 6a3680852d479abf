"""`grampus user`, `token`, `audit` and `whoami` with the real API and the real ledger."""

from __future__ import annotations

import getpass
import json

import pytest

from grampus.errors import Forbidden, NotFound
from grampus.sdk.client import Client
from tests.integration.cli_node import caller, found


@pytest.fixture
def node(request, tmp_path, monkeypatch):
    (tmp_path / "etl.yaml").write_text("workflow: etl_a\ntasks: {a: {shell: 'true'}}\n")
    monkeypatch.chdir(tmp_path)
    with found(tmp_path, monkeypatch, getattr(request, "param", None)) as node:
        yield node


@pytest.fixture
def grampus(node, capsys):
    """Runs a command that has to end with `code`, and returns all that it has printed."""
    call = caller(capsys)

    def run(line, code=0):
        ended, out, err = call(*line.split())
        assert ended == code, err
        return out + err

    return run


def test_without_users_the_system_account_is_named(grampus):
    me = getpass.getuser()
    assert f"{me}\nwith:     the node's token; the cluster has no users" in grampus("whoami")
    grampus("workflow apply etl.yaml")
    grampus("run start etl_a")
    grampus("run cancel last")
    story = grampus("run story last")
    assert f"submitted by {me}: etl_a version 1" in story
    assert f"cancelled by {me}" in story
    assert me in grampus("workflow versions etl_a")
    assert grampus("audit list --target last").splitlines()[1].split()[2:4] == [me, "cancelRun"]


def test_the_first_user_lists_what_changes_and_asks(grampus):
    with Client() as client:
        client.secrets.put("crm", "a long password")
        client.notes.put("home/ben/todo.txt", b"x")
    said = grampus("user add anna --role author --for etl_*", code=2)
    assert all(text in said for text in ("token renew-node", "secrets.crm", "use --yes"))
    assert "renew-node" in grampus("user grant group:/data --role viewer", code=2)
    assert "there are no users" in grampus("user list")
    assert "added anna: author for etl_*" in grampus(
        "user add anna --role author --for etl_* --yes"
    )
    assert "home/ben" in grampus("user add ben --role viewer", code=2)
    assert "renew-node" not in grampus("user add cleo --role viewer")


def test_grants_change_what_a_token_may_do_at_once(grampus):
    grampus("user add ci --role author --for etl_* --for ml_* --no-login --yes")
    token = json.loads(grampus("token create deploy --user ci --for etl_* -o json"))["token"]
    with Client(token=token) as client:
        assert [str(each) for each in client.me().grants] == ["author for etl_*"]
        assert "viewer for etl_*" in grampus("user grant ci --role viewer --for etl_*")
        assert [str(each) for each in client.me().grants] == ["viewer for etl_*"]
        assert "ci has: author for ml_*" in grampus("user revoke ci --role viewer")
        assert client.me().grants == ()
    grampus("user grant group:/data --role admin")
    assert "group:/data" in grampus("user list")
    assert "deploy" in grampus("user show ci")


def test_a_token_makes_no_tokens_and_manages_only_itself(grampus):
    grampus("user add ci --role author --no-login --yes")
    with Client() as admin:
        one, other = (admin.tokens.create(name, user="ci") for name in ("one", "other"))
    assert one.token not in repr(one)
    with Client(token=one.token) as client:
        assert [each.name for each in client.tokens.list()] == ["one"]
        with pytest.raises(Forbidden, match="cannot create tokens"):
            client.tokens.create("more")
        with pytest.raises(NotFound):
            client.tokens.revoke(other.id)
        with pytest.raises(Forbidden, match="admin"):
            client.users.grant("ci", "admin")
        assert client.tokens.revoke(one.token).state == "revoked"


def test_the_audit_log_shows_what_a_token_did(grampus, monkeypatch):
    grampus("user add ci --role admin --no-login --yes")
    token = grampus("token create deploy --user ci").split()[0]
    with monkeypatch.context() as patch:
        patch.setenv("GRAMPUS_TOKEN", f"{token}\n")
        assert "the token deploy" in grampus("whoami")
        grampus("workflow apply etl.yaml")
        grampus("run start etl_a")
        assert "submitted by ci" in grampus("run story last")
        grampus("cluster snapshot saved.tar")
        grampus("token revoke deploy")
        assert "the token deploy of ci was revoked by ci" in grampus("run list", code=4)
    rows = json.loads(grampus("audit list --token deploy --since 1h -o json"))
    assert next(row["operation"] for row in rows if row["target"] == "etl_a") == "startRun"
    assert {"getSnapshot", "revokeApiToken"} < {row["operation"] for row in rows}
    assert {row["who"] for row in rows} == {"ci"}
    assert "addUser" in grampus("audit list --target ci")
    assert "addUser" not in grampus("audit list --user user")
    assert "no row matches" in grampus("audit list --until 1h")
    with Client() as client:
        pages = client.audit._api.pages("/audit", dict, size=2)
        assert [row["target"] for row in pages] == [
            row["target"] for row in json.loads(grampus("audit list -o json"))
        ]
    assert "revoked" in grampus("token list --all")


def test_a_disabled_user_loses_their_tokens_for_good(grampus):
    grampus("user add anna --role viewer --yes")
    grampus("token create laptop --user anna")
    grampus("user disable anna")
    assert "disabled" in grampus("token create more --user anna", code=4)
    assert "viewer for *" in grampus("user enable anna")
    assert "there are no tokens" in grampus("token list")


def test_bad_input_is_refused_with_the_fix(grampus):
    grampus("user add anna --role viewer --for etl_* --yes")
    for line, code, text in [
        ("user add Ben", 2, "lowercase"),
        ("user add system", 2, "reserved"),
        ("user add anna", 4, "exists already"),
        ("user add ben --role editor", 2, "author"),
        ("user add ben --for etl_*", 2, "needs --role"),
        ("user add ben --role admin --for etl_*", 2, "use the role author"),
        ("user grant anna --role author --for a --for *_etl", 2, "such as etl_*"),
        ("user grant ana --role viewer", 6, "did you mean `anna`"),
        ("user grant group: --role viewer", 2, "group:NAME"),
        ("user revoke anna", 2, "--all"),
        ("user revoke anna --for etl_a", 6, "has only viewer for etl_*"),
        ("token create a", 2, "--user"),
        ("token create a --user anna --expires 2y", 2, "366d"),
        ("token create a --user anna --expires 400d", 2, "366d"),
        ("token create a --user anna --role author", 4, "anna has viewer for etl_*"),
        ("token create a --user anna --for hr_*", 4, "no more rights"),
        ("token create a --user anna --only getRun,startrun", 2, "did you mean `startRun`"),
        ("token create a/b --user anna", 2, "letters"),
        ("audit list --operation cancelRn", 2, "did you mean `cancelRun`"),
        ("token revoke a", 6, "token list"),
    ]:
        assert text in grampus(line, code), line
    assert "roles:       viewer for etl_*\n" in grampus("user show anna")


def test_disabling_a_user_prints_the_commands_that_end_what_is_left(grampus):
    grampus("user add anna --role author --yes")
    with Client() as root, Client(token=root.tokens.create("t", user="anna").token) as anna:
        anna.put_hook("orders")
    for command in ("show", "disable"):
        assert "to end it: grampus webhook delete orders" in grampus(f"user {command} anna")
    grampus("webhook delete orders --yes")
    assert "webhook" not in grampus("user show anna")
