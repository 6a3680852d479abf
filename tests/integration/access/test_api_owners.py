"""A person's work stays theirs, and their access ends when they leave."""

from __future__ import annotations

import json

import pytest

from grampus.domain.access.people import TokenKind
from grampus.ledger.notes.rights_queries import refuse_note
from tests.integration.api_node import Node, play, problem_of, shell
from tests.integration.api_team import Member, add_user, begin_task, one_task, upgrade


async def save(by: Member, path: str, **metadata) -> None:
    notebook = {"nbformat": 4, "nbformat_minor": 5, "metadata": metadata, "cells": []}
    await by.do("PUT", f"/notes/{path}?replace=true", json.dumps(notebook).encode())


def running(path: str, **task) -> dict:
    action = {"type": "notebook", "path": path, "folder": "write"}
    return one_task("etl_x", action, **task) | {"overlap": "allow"}


async def try_out(by: Member, definition: dict) -> str:
    return (await by.do("POST", "/runs:trial", {"definition": definition}))["id"]


async def fail(by: Member, run: str) -> None:
    await by.do("POST", f"/runs/{run}/tasks/one/set", {"state": "FAILED"})


def test_disabling_a_user_ends_what_is_personal_and_lists_what_is_shared(tmp_path):
    def kinds(items: list[dict]) -> list[str]:
        return [each["kind"] for each in items]

    async def scenario(node: Node) -> None:
        root = await upgrade(node)
        anna = await add_user(node, "anna", "admin", "*", kind=TokenKind.CLI)
        ben = await add_user(node, "ben", "author", "*")
        await anna.apply(shell("nightly"))
        published, his = await anna.start("nightly"), await try_out(ben, shell("job"))
        job, waiting, failed = [await try_out(anna, shell("job")) for _ in range(3)]
        await fail(anna, failed)
        task = await begin_task(node, job)
        await task.get("/workflows/nightly")
        await anna.do("PUT", "/hooks/orders", {"scheme": "token"})
        await anna.do("POST", "/users/ben/invitation")
        token = await anna.do("POST", "/tokens", {"name": "deploy", "user": "ben"})
        await root.do("POST", "/tokens", {"name": "other", "user": "ben"})
        before = await root.get("/users/anna")

        after = await root.do("POST", "/users/anna/disable")
        runs = (job, waiting, published, his)
        states = [(await root.get(f"/runs/{each}"))["state"] for each in runs]
        assert states == ["CANCELLING", "CANCELLED", "RUNNING", "RUNNING"]
        assert not (await task.send("POST", "/runs", {"workflow": "nightly"})).is_success
        assert "who is disabled" in (await ben.send("POST", f"/runs/{failed}/retry")).text
        assert "invitation" not in await root.list("/tokens", "kind")
        assert kinds(after["ended"]) == ["job", "job", "invitation"]
        assert [each["id"] for each in after["owned"]] == [token["id"], "orders"]
        assert before["owned"] == after["ended"] + after["owned"]

        await Member(node, token["token"]).get("/me")
        await root.do("DELETE", f"/tokens/{token['id']}")
        await root.do("DELETE", "/hooks/orders")
        assert kinds((await root.get("/users/anna"))["owned"]) == ["job"]

    play(tmp_path, scenario)


def test_only_readers_of_a_notebook_repeat_a_run_that_is_not_published(tmp_path):
    async def scenario(node: Node) -> None:
        await upgrade(node)
        path = "hr/a.ipynb"
        anna = await add_user(node, "anna", "author", "etl_*", "hr_*")
        others = [await add_user(node, role, role, "etl_*") for role in ("operator", "author")]
        await save(anna, path)
        trial = await try_out(anna, running(path))
        await fail(anna, trial)
        for other in others:
            problem_of(await other.send("POST", f"/runs/{trial}/retry?from=one"), 403, "forbidden")
        await anna.do("POST", f"/runs/{trial}/retry?from=one")

        start = {"workflow": "etl_x", "version": (await anna.apply(running(path)))["version"]}
        await others[0].do("POST", "/runs", start)
        await anna.apply(shell("etl_x"))
        problem_of(await others[0].send("POST", "/runs", start), 403, "forbidden")

    play(tmp_path, scenario)


@pytest.mark.parametrize(
    "change",
    [
        ("DELETE", "/grants?who=anna&pattern=etl_*"),
        ("POST", "/grants", {"who": "anna", "role": "viewer", "pattern": "etl_*"}),
    ],
)
def test_a_notebook_counts_by_the_role_with_which_it_was_saved(tmp_path, change):
    async def scenario(node: Node) -> None:
        root, path = await upgrade(node), "shared/a.ipynb"
        anna = await add_user(node, "anna", "author", "etl_*", "hr_*")
        await save(anna, path)
        await anna.apply(running(path))
        await root.do(*change)
        run = await root.start("etl_x")
        assert await node.reads.query(refuse_note, run, 0, "etl_x", path) == ""
        task = await begin_task(node, run)
        await task.get("/note-sync/changes")

        await save(anna, path, changed=True)
        problem_of(await task.send("GET", "/note-sync/changes"), 403, "forbidden")
        run = await root.start("etl_x")
        assert "not an author" in await node.reads.query(refuse_note, run, 0, "etl_x", path)

    play(tmp_path, scenario)
