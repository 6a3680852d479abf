"""Who may use which notes and interpreters once there are users."""

from __future__ import annotations

import json

import msgspec

from grampus.auth.endpoints import attempt_credential, attempt_secret, endpoint_key
from grampus.auth.tickets import make_ticket
from grampus.clock import SystemClock
from grampus.domain.access.people import TokenKind
from grampus.domain.access.roles import Grant, Role
from grampus.domain.service import WORKBENCH
from grampus.ids import content_hash
from grampus.ledger.access.commands import DisablePerson, GrantRole, RevokeApiToken
from grampus.ledger.notes.rights_queries import refuse_note
from grampus.ledger.reservations.commands import ReserveGroups
from grampus.ledger.runs.commands import BeginLeadership, OpenWorkerSession2, StartAttempts
from grampus.ledger.services.queries.services import read_service
from grampus.server.maintenance.orphaned_interpreters import find_orphans
from tests.integration.api_node import TOKEN, Node, play
from tests.integration.people import add_token, add_user, token_id

API = "/api/v1"
KEY = endpoint_key(TOKEN)
EMPTY = json.dumps({"nbformat": 4, "nbformat_minor": 5, "metadata": {}, "cells": []})
PATHS = ("home/anna/a", "home/ben/a", "shared/a", "etl/a", "etl_x/a", "hr/a", "top")
KERNELS = b'{"kernels": [{"name": "python3", "display_name": "", "language": ""}]}'


class Person:
    def __init__(self, node: Node, headers: dict[str, str]) -> None:
        self.node, self.headers = node, headers

    async def ask(self, method: str, path: str, **options):
        return await self.node.client.request(method, API + path, headers=self.headers, **options)

    async def status(self, method: str, path: str, **options) -> int:
        return (await self.ask(method, path, **options)).status_code

    async def json(self, method: str, path: str, **options):
        answer = await self.ask(method, path, **options)
        assert answer.is_success, answer.text
        return answer.json()

    async def save(self, path: str, text: str = "") -> int:
        return await self.status("PUT", f"/notes/{path}?replace=true", content=text or path)

    async def paths(self, address: str, field: str = "items") -> list[str]:
        return [each["path"] for each in (await self.json("GET", address))[field]]


async def query(node: Node, *arguments):
    return await node.app.state.shared.backend.reads.query(*arguments)


async def team(node: Node) -> tuple[Person, Person, Person, Person]:
    """Returns the node's token, an author of `etl_*`, one of `hr_*`, and a viewer of `etl_*`."""
    people = [
        await add_user(node, "anna", "author etl_*"),
        await add_user(node, "ben", "author hr_*"),
        await add_user(node, "vera", "viewer etl_*"),
    ]
    node.epoch, node.session = await node.proposer.propose(
        BeginLeadership(1, "n1", 1),
        OpenWorkerSession2(1, "w1", "i1", "m1", "b1", True, "default", 8, endpoints=50),
    )
    return Person(node, {}), *(Person(node, each) for each in people)


async def attempt_of(node: Node, run: str) -> Person:
    """Starts the first task of a run, and returns who has its credential."""
    await node.proposer.propose(StartAttempts(2, node.epoch, node.session, run, [(0, 1)]))
    sql = "SELECT token FROM attempt WHERE run = ?"
    token = await query(node, lambda q: q.database.value(sql, (run,)))
    credential = attempt_credential(run, token, attempt_secret(KEY, run, token))
    return Person(node, {"Authorization": f"Bearer {credential}"})


def test_each_person_reads_and_writes_only_their_folders(tmp_path):
    async def scenario(node: Node) -> None:
        root, anna, _, vera = await team(node)
        narrow = Person(node, await add_token(node, "anna", pattern="etl_*"))
        assert await anna.paths("/notes") == ["home", "shared"]
        assert await anna.paths("/notes?folder=home/anna") == []
        for path in PATHS:
            assert await root.save(path) == 200
        common = {"shared/a", "etl/a", "etl_x/a"}
        rights = [
            (anna, common | {"home/anna/a"}, True),
            (vera, common, False),
            (narrow, common, True),
        ]
        for person, readable, writes in rights:
            for path in PATHS:
                hash, status = content_hash(path.encode()), 200 if path in readable else 404
                for address in ("", "?view=info", "?view=history", "?version=1"):
                    assert await person.status("GET", f"/notes/{path}{address}") == status, path
                assert await person.status("GET", f"/note-sync/files/{hash}") == status
                fetched = await person.ask("POST", "/note-sync/fetch", json={"hashes": [hash]})
                assert bool(msgspec.msgpack.decode(fetched.content)) is (path in readable)
                status = 200 if writes and path in readable else 403
                assert await person.save(path) == status, path
                restore = {"json": {"version": 1}}
                assert await person.status("POST", f"/notes/{path}/restore", **restore) == status
                assert await person.status("POST", f"/notes/{path}2/create-folder") == status
                assert await person.status("DELETE", f"/notes/{path}2") == status
            synced = await person.paths("/note-sync/changes", "entries")
            assert set(synced) & set(PATHS) == readable
            assert not {"hr", "home/ben"} & set(synced)
        assert await anna.paths("/notes?folder=home") == ["home/anna"]
        listed, cursor = [], ""
        while cursor is not None:
            page = await anna.json("GET", f"/notes?limit=1{cursor and '&cursor=' + cursor}")
            listed, cursor = listed + [each["path"] for each in page["items"]], page["next"]
        assert listed == ["etl", "etl_x", "home", "shared"]

        for was, to in [("etl/a", "hr/b"), ("hr/a", "etl/b"), ("shared", "etl/s"), ("etl", "home")]:
            assert await anna.status("POST", f"/notes/{was}/move", json={"to": to}) == 403
        for path in ("home/ben/a", "etl/a"):
            await root.json("DELETE", f"/notes/{path}")
        assert await anna.paths("/notes?deleted=true&limit=1") == ["etl/a"]
        assert await anna.paths("/notes?deleted=true") == ["etl/a"]

        anna.headers["Grampus-Author"] = "ben"
        await anna.save("shared/b")
        assert (await vera.json("GET", "/notes/shared/b?view=info"))["author"] == "anna"

    play(tmp_path, scenario)


def test_an_admin_reads_a_home_only_with_a_row_in_the_audit_log(tmp_path):
    async def scenario(node: Node) -> None:
        root, anna, *_ = await team(node)
        await anna.save("home/anna/a")

        async def reads() -> set[str]:
            sql = "SELECT operation FROM audit WHERE who = 'user' AND target = 'home/anna'"
            return {row[0] for row in await query(node, lambda q: q.database.query(sql))}

        assert await root.paths("/note-sync/changes", "entries") == ["home"]
        assert await reads() == set()
        await root.ask("GET", "/notes/home/anna/a")
        await root.ask("GET", f"/note-sync/files/{content_hash(b'home/anna/a')}")
        await root.ask("GET", "/note-sync/changes?folder=home/anna")
        assert await reads() == {"getNote", "getNoteFile", "getFolderChanges"}

    play(tmp_path, scenario)


def test_a_working_copy_follows_rights_and_a_hash_is_no_permission(tmp_path):
    async def scenario(node: Node) -> None:
        _, anna, ben, _ = await team(node)
        await ben.save("hr/pay", "private")
        await ben.save("shared/b")
        cursor = (await anna.json("GET", "/note-sync/changes"))["cursor"]
        await ben.json("POST", "/notes/shared/b/move", json={"to": "home/ben/b"})
        after = await anna.json("GET", "/note-sync/changes", params={"cursor": cursor})
        assert "ben/" not in json.dumps(after)
        assert (after["whole"], [e["path"] for e in after["entries"]]) == (True, ["home", "shared"])

        hash = content_hash(b"private")

        async def save(path: str) -> str:
            edit = {"path": path, "action": "save", "hash": hash, "size": 7}
            answer = await anna.json("POST", "/note-sync/changes", json={"items": [edit]})
            return answer["items"][0]["outcome"]

        assert await anna.status("HEAD", f"/note-sync/files/{hash}") == 404
        assert await anna.status("PUT", f"/note-sync/files/{hash}", content=b"a guess") >= 400
        assert await save("etl/pay") == "no-blob"
        assert await anna.status("PUT", f"/note-sync/files/{hash}", content=b"private") == 204
        assert (await save("etl/pay"), await save("hr/new")) == ("done", "invalid")

        await node.proposer.propose(GrantRole(1, "anna", Grant(Role.VIEWER, "hr_*")))
        later = await anna.json("GET", "/note-sync/changes", params={"cursor": after["cursor"]})
        assert "hr/pay" in [each["path"] for each in later["entries"]]
        assert not later["restored"]

    play(tmp_path, scenario)


def test_an_interpreter_belongs_to_one_person(tmp_path):
    async def scenario(node: Node) -> None:
        root, anna, ben, vera = await team(node)
        body = {"path": "shared/a.ipynb", "setup": {"person": "ben"}}
        hers, his = [await p.json("POST", "/interpreters/sessions", json=body) for p in (anna, ben)]
        id, run = hers["interpreter"]["id"], hers["interpreter"]["run"]
        assert [each["interpreter"]["person"] for each in (hers, his)] == ["anna", "ben"]
        assert await anna.json("POST", "/interpreters/sessions", json=body) == hers
        assert await vera.status("POST", "/interpreters/sessions", json=body) == 403
        narrow = Person(node, await add_token(node, "anna", pattern="etl_a"))
        assert await narrow.status("POST", "/interpreters", json={}) == 403
        for person, count in ((anna, 1), (vera, 0), (root, 2)):
            assert len((await person.json("GET", "/interpreters"))["items"]) == count
        assert (await ben.json("GET", "/interpreters/sessions"))["items"] == [his]
        for method, address, sent in [
            ("GET", f"/interpreters/{id}", None),
            ("DELETE", f"/interpreters/{id}", None),
            ("POST", "/interpreters", {"id": id}),
            ("POST", "/interpreters/sessions", {"path": "b", "interpreter": id}),
            ("PATCH", f"/interpreters/sessions/{his['id']}", {"interpreter": id}),
            ("PATCH", f"/interpreters/sessions/{hers['id']}", {"path": "b"}),
            ("DELETE", f"/interpreters/sessions/{hers['id']}", None),
            ("GET", f"/runs/{run}/logs", None),
        ]:
            assert await ben.status(method, address, json=sent) == 404, address
        attach = {"path": "b", "interpreter": id}
        assert await root.status("POST", "/interpreters/sessions", json=attach) == 404
        assert await anna.status("GET", f"/runs/{run}/logs") == 200
        assert await anna.status("POST", f"/runs/{run}/retry", json={}) in (403, 404)

        cell = await attempt_of(node, run)
        assert (await cell.save("home/anna/x"), await cell.save("home/ben/x")) == (200, 403)
        await node.proposer.propose(GrantRole(1, "anna", Grant(Role.ADMIN, "*")))
        assert (await cell.save("hr/x"), await cell.save("home/ben/x")) == (200, 403)
        assert await cell.status("GET", "/users") == 403
        assert await cell.status("POST", "/tokens", json={"name": "t"}) == 403
        link = await cell.ask("POST", f"/services/{WORKBENCH}/link", json={})
        assert "code=" not in link.text

        for _ in range(9):
            await ben.json("POST", "/interpreters", json={})
        assert await ben.status("POST", "/interpreters", json={}) == 409
        assert await query(node, find_orphans) == []
        await node.proposer.propose(DisablePerson(1, "anna", True))
        assert await query(node, find_orphans) == [run]
        assert await cell.status("GET", "/notes") == 401

    play(tmp_path, scenario)


def test_a_notebook_server_needs_the_ticket_of_a_present_login(tmp_path):
    async def scenario(node: Node) -> None:
        root, anna, *_ = await team(node)
        await root.ask("PUT", "/kv/%2Fgrampus%2Fkernels%2Fdefault%2Fw1", content=KERNELS)
        await anna.json("POST", "/workbench")
        service = await query(node, read_service, WORKBENCH)
        server = await attempt_of(node, service.members[0].run)
        login, now = (
            token_id(await add_token(node, "anna", kind=TokenKind.CLI)),
            SystemClock().now(),
        )

        def with_ticket(ticket: str) -> Person:
            return Person(node, server.headers | {"Grampus-Ticket": ticket})

        valid = make_ticket(KEY, login, now + 60_000)
        for ticket in (
            "",
            make_ticket(KEY, login, now - 1),
            make_ticket(b"another key", login, now + 60_000),
            make_ticket(KEY, token_id(anna.headers), now + 60_000),
            valid.replace(login, "node"),
        ):
            assert await with_ticket(ticket).status("GET", "/notes") == 401
        alone = Person(node, {"Authorization": "", "Grampus-Ticket": valid})
        assert await alone.status("GET", "/notes") == 401
        page = with_ticket(valid)
        assert (await page.save("home/anna/a"), await page.save("hr/a")) == (200, 403)
        assert await page.status("GET", "/workflows") == 401
        await node.proposer.propose(RevokeApiToken(1, login))
        assert await page.status("GET", "/notes") == 401

    play(tmp_path, scenario)


def test_a_workflow_runs_only_the_notes_of_its_authors(tmp_path):
    async def scenario(node: Node) -> None:
        _, anna, ben, _ = await team(node)
        path = "shared/pay/a.ipynb"

        async def apply(note: str) -> int:
            action = {"type": "notebook", "path": note, "folder": "write"}
            definition = {
                "name": "hr_pay",
                "tasks": [{"name": "a", "action": action}],
                "overlap": "allow",
            }
            return await ben.status("POST", "/workflows", json={"definition": definition})

        async def start() -> tuple[str, str]:
            run = (await ben.json("POST", "/runs", json={"workflow": "hr_pay"}))["id"]
            return run, await query(node, refuse_note, run, 0, "hr_pay", path)

        assert (await apply("home/anna/a.ipynb"), await apply("etl/a.ipynb")) == (403, 403)
        await anna.save(path, EMPTY)
        assert await apply(path) in (200, 201)
        assert (await start())[1].startswith("anna has saved version 1")
        await ben.json("POST", f"/notes/{path}/restore", json={"version": 1})
        run, refusal = await start()
        assert refusal == ""

        task = await attempt_of(node, run)
        await anna.save("shared/other")
        await ben.save("hr/a")
        refused = await task.ask("GET", "/note-sync/changes")
        assert refused.status_code == 403
        assert "anna has saved shared/other" in refused.text
        await ben.save("shared/pay/pyproject.toml")
        assert await task.save("shared/pay/out") == 200
        first = await task.json("GET", "/note-sync/changes")
        assert {each["path"].partition("/")[0] for each in first["entries"]} == {"shared"}
        await anna.save("shared/pay/helpers.py")
        again = {"params": {"cursor": first["cursor"]}}
        assert await task.status("GET", "/note-sync/changes", **again) == 403
        assert (await task.save("etl/a"), await task.save("home/ben/a")) == (403, 403)

        await node.proposer.propose(DisablePerson(1, "ben", True))
        assert await query(node, refuse_note, run, 0, "hr_pay", path) == ""

    play(tmp_path, scenario)


def test_a_limited_credential_starts_no_interpreter_that_could_do_more(tmp_path):
    async def scenario(node: Node) -> None:
        _, anna, ben, _ = await team(node)
        assert await node.proposer.propose(ReserveGroups(1, ("hr",), ("hr_*",), "x")) == [
            "reserved"
        ]
        only = Person(node, await add_token(node, "anna", operations=("startInterpreter",)))
        assert await only.status("POST", "/interpreters", json={}) == 403
        hers, his = [
            await attempt_of(node, (await each.json("POST", "/interpreters", json={}))["run"])
            for each in (anna, ben)
        ]
        in_hr = {"group": "hr"}
        assert await his.status("POST", "/interpreters", json=in_hr) == 403
        assert await his.status("POST", "/interpreters/sessions", json=in_hr | {"path": "a"}) == 403
        await ben.json("POST", "/interpreters", json=in_hr)
        await hers.json("POST", "/interpreters", json={})

    play(tmp_path, scenario)
