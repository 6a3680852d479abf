"""With users, a secret reaches only the names that somebody has chosen, or that are earlier."""

from __future__ import annotations

import json

import msgspec
import pytest

from grampus.domain.access.roles import Grant, Role
from grampus.domain.airflow import requests as r
from grampus.ledger.access.commands import GrantRole
from grampus.ledger.runs.commands import BeginLeadership, OpenWorkerSession2
from grampus.ledger.vault.queries import runs_earlier_note
from tests.integration.airflow_dags.test_api_airflow_tasks import dag
from tests.integration.api_node import play, shell
from tests.integration.api_team import add_user, begin_task, one_task, upgrade

VALUE = {"value": "t0ken-of-the-crm"}
SQL = {"kind": "sql", "fields": {"url": "postgresql://etl:tiger7@db/dw"}}
SLACK = {"kind": "slack", "fields": {"url": "https://chat.invalid/tiger7"}}
NOTEBOOK = json.dumps({"nbformat": 4, "nbformat_minor": 5, "metadata": {}, "cells": []}).encode()
#: Path and body of each kind of credential, and what the advice has between `grampus` and `--for`.
CREDENTIALS = [
    ("/secrets/a?", VALUE, "secret put a"),
    ("/connections/a?", SQL, "connection put a postgresql://etl@db/dw"),
    ("/connections/b?", SLACK, "connection put b slack"),
    ("/variables/a?kind=connection&", {"value": "ftp://h"}, "variable put a --connection"),
    ("/variables/api_key?", VALUE, "variable put api_key"),
    ("/variables/marked?", VALUE | {"secret": True}, "variable put marked --secret"),
    ("/variables/inner?", {"value": '{"password": "x"}'}, "variable put inner"),
]


async def refusal(member, method, path, body):
    response = await member.send(method, path, body)
    assert response.is_client_error, response.text
    return response.text


async def limited(member):
    lists = [await member.get(path) for path in ("/secrets", "/connections", "/variables")]
    return [each["limited"] for found in lists for each in found["items"]]


def test_a_new_credential_needs_a_choice(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        await add_user(node, "ada", "author", "etl_*")
        await root.do("PUT", "/variables/inner", {"value": "plain at first"})
        for path, body, command in CREDENTIALS:
            await root.do("PUT", f"{path}workflows=etl_*", body)
            assert f"grampus {command} --for " in await refusal(root, "PUT", path, body)
            await root.do("PUT", f"{path}workflows=*", body)
            await root.do("PUT", path, body)
        await root.do("PUT", "/variables/region", {"value": "eu"})
        await root.do("PUT", "/connections/beat", SLACK | {"kind": "heartbeat"})
        assert not any(await limited(root))

    play(tmp_path, scenario)


def test_an_earlier_credential_is_rotated_and_then_gets_a_choice(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        for path, body, _ in CREDENTIALS:
            await root.do("PUT", path, body)
        assert not any(await limited(root))
        ada = await add_user(node, "ada", "author", "*")
        for path, body, _ in CREDENTIALS:
            assert not (await root.do("PUT", path, body))["created"]
        assert await limited(root) == [True] * len(CREDENTIALS)

        vault, path = node.app.state.shared.backend.vault, "/secrets:allow"
        await root.do("PUT", "/secrets/a?workflows=dev", {"value": "another value"})
        await refusal(ada, "POST", path, {"name": "a", "workflows": ["*"]})
        for patterns in (["hr", "dev"], ["hr", "a b"], []):
            await refusal(root, "POST", path, {"name": "a", "workflows": patterns})
        assert await root.list("/secrets", "workflows") == ["*", "dev"]
        await root.do("POST", path, {"name": "a", "workflows": ["etl_*", "hr"]})
        assert await root.list("/secrets", "workflows") == ["dev", "etl_*", "hr"]
        assert vault.read("etl_new", ["secrets.a"]) == {"secrets.a": VALUE["value"]}
        await root.do("POST", path, {"kind": "connection", "name": "a", "workflows": ["*"]})
        assert list(vault.read("new", ["connections.a.password"]).values()) == ["tiger7"]

    play(tmp_path, scenario)


def test_alerts_and_webhooks(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        notify = {"notify": [{"on": ["failed"], "to": "chat"}]}
        rule, hook = {"on": ["failed"], "to": "chat"}, {"scheme": "github", "secret": "a"}
        await root.do("PUT", "/connections/chat", SLACK)
        await root.do("PUT", "/secrets/a", VALUE)
        for is_first in (True, False):
            await root.apply(shell("old") | notify)
            await root.do("POST", "/alerts/rules", rule)
            await root.do("PUT", "/hooks/pushes", hook)
            if is_first:
                await add_user(node, "ada", "author", "etl_*")
        new = {"definition": shell("etl_new") | notify}
        for method, path, body in (
            ("POST", "/workflows", new),
            ("POST", "/alerts/rules", rule | {"workflows": "etl_*"}),
            ("PUT", "/hooks/new", hook),
        ):
            assert "was stored without --for" in await refusal(root, method, path, body)
        choice = {"kind": "connection", "name": "chat"}
        await refusal(root, "POST", "/secrets:allow", choice | {"workflows": ["a", "b"]})
        await root.do("POST", "/secrets:allow", choice | {"workflows": ["old"]})
        assert "is not for etl_new" in await refusal(root, "POST", "/workflows", new)
        await root.do("POST", "/secrets:allow", choice | {"workflows": ["etl_*"]})
        await root.do("POST", "/workflows", new)
        uses = one_task("etl_b", {"type": "shell", "command": "x"}, env={"A": "{{ secrets.a }}"})
        assert "grampus secret allow a --for" in str(await root.apply(uses))

    play(tmp_path, scenario)


def test_dags(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        for path, body, _ in CREDENTIALS:
            await root.do("PUT", path, body)
        await root.do("PUT", "/connections/dw", SQL)
        await root.do("PUT", "/variables/region", {"value": "eu"})
        await root.apply(dag("old"))
        await add_user(node, "ada", "author", "etl_*")
        await root.apply(dag("new"))
        old, new = [await begin_task(node, await root.start(name)) for name in ("old", "new")]

        async def ask(task, request):
            return await task.send("POST", "/airflow", msgspec.json.encode(request))

        variables = [("variable", name) for name in ("api_key", "marked", "inner")]
        for item in (("connection", "a"), ("connection", "dw"), *variables):
            assert (await ask(old, r.ReadItem(*item))).json()["value"]
            assert f" allow {item[1]} " in (await ask(new, r.ReadItem(*item))).json()["detail"]
        assert (await ask(new, r.ReadItem("variable", "region"))).json()["value"] == "eu"
        for name in ("api_key", "token"):
            assert (await ask(new, r.SetVariable(name, "of the new one"))).is_success
            assert "new one" in (await ask(new, r.ReadItem("variable", name))).text
            assert "new one" not in (await ask(old, r.ReadItem("variable", name))).text

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    ("note", "gets_it"),
    [("etl/old.ipynb", True), ("etl/new.ipynb", False), ("hr/old.ipynb", False), ("", False)],
)
def test_kernels(tmp_path, note, gets_it):
    async def scenario(node):
        root = await upgrade(node)
        await root.do("PUT", "/secrets/a", VALUE)
        for path in ("etl/old.ipynb", "hr/old.ipynb"):
            await root.do("PUT", f"/notes/{path}?replace=true", NOTEBOOK)
        ada = await add_user(node, "ada", "author", "etl_*")
        await ada.do("PUT", "/notes/etl/new.ipynb?replace=true", NOTEBOOK)
        await node.proposer.propose(
            BeginLeadership(1, "n1", 1),
            OpenWorkerSession2(1, "w2", "i2", "m2", "b2", True, "default", 8, endpoints=50),
        )
        answer = await ada.send(
            "POST", "/interpreters", {"note": note, "setup": {"secrets": ["a"]}}
        )
        assert answer.is_success if gets_it else "secret allow a" in answer.text, answer.text

    play(tmp_path, scenario)


def test_runs_of_notebooks(tmp_path):
    """Whoever may only read an earlier notebook could take its secrets through `env` or params."""
    gets_it = {
        "etl/old.ipynb": True, "shared/old.ipynb": True, "home/ada/old.ipynb": True,
        "hr/old.ipynb": False, "etl/new.ipynb": False,
    }  # fmt: skip

    async def scenario(node):
        root = await upgrade(node)
        await root.do("PUT", "/secrets/a", VALUE)
        for path in list(gets_it)[:-1]:
            await root.do("PUT", f"/notes/{path}?replace=true", NOTEBOOK)
        ada = await add_user(node, "ada", "author", "etl_*")
        await node.proposer.propose(GrantRole(1, "ada", Grant(Role.VIEWER, "*")))
        await ada.do("PUT", "/notes/etl/new.ipynb?replace=true", NOTEBOOK)
        for path, expected in gets_it.items():
            definition = one_task("etl_note", {"type": "notebook", "path": path}, secrets=["a"])
            run = await ada.do("POST", "/runs:trial", {"definition": definition})
            assert await node.reads.query(runs_earlier_note, run["id"], path) is expected, path
            if not path.startswith(("home", "hr")):
                assert ("secret allow a" not in str(await ada.apply(definition))) is expected

    play(tmp_path, scenario)
