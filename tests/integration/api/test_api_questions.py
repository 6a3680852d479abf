"""Who may answer a question through the API."""

import msgspec
import pytest
from msgspec.structs import replace

from grampus.domain.access.approvers import refuse_answer
from grampus.domain.access.caller import Caller, CallerKind
from grampus.domain.access.people import TokenKind
from grampus.domain.access.roles import ADMIN, Grant, Role
from grampus.domain.workflow import Approve
from grampus.ledger.following.commands import FireFollower
from grampus.ledger.runs.flow_commands import DecideTasks, Decision, NewRun
from tests.integration import people
from tests.integration.api_node import play, problem_of, shell
from tests.integration.api_team import Member, add_user, begin_task, one_task, upgrade

YES, NO = {"approve": True}, {"approve": False}


def asking(name="etl_pay", **fields):
    return one_task(name, {"type": "approve", "text": "Pay?", **fields})


async def person(node, name, role, pattern="etl_*"):
    return await add_user(node, name, role, pattern, kind=TokenKind.CLI)


async def decide(node, run, **decision):
    """Does what the leader does for the first task of a run. Returns the path of that task."""
    sql = "SELECT opened, (SELECT value FROM meta WHERE key = 'epoch') FROM work WHERE run = ?"
    opened, epoch = await node.reads.query(lambda queries: queries.database.one(sql, (run,)))
    now = node.app.state.shared.backend.clock.now()
    command = DecideTasks(now, epoch, (Decision(run, 0, opened, "go", "Pay?", **decision),))
    assert await node.proposer.propose(command) == [[True]]
    return f"/runs/{run}/tasks/one"


async def refusal(by, task, body=YES, status=403, kind="forbidden"):
    return problem_of(await by.send("POST", f"{task}/answer", body), status, kind)["detail"]


def test_without_users_only_who_and_second_are_refused(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        for fields in ({"who": ["anna"]}, {"second": True}):
            refused = await root.send("POST", "/workflows", {"definition": asking(**fields)})
            assert "needs users" in refused.text
        note = (
            await root.apply(asking(to="team", fields=[{"name": "n", "type": "int", "default": 1}]))
        )["note"]
        assert "the connection team, which does not exist yet" in note
        task = await decide(node, await root.start("etl_pay"))
        for method in ("GET", "HEAD"):
            assert (await root.send(method, f"{task}/answer?approve=true")).status_code == 405
        for fields, field in (({"n": "x"}, "fields.n"), ({"m": 1}, "fields.m")):
            wrong = await root.send("POST", f"{task}/answer", YES | {"fields": fields})
            assert [each["field"] for each in wrong.json()["problems"]] == [field]
        await refusal(root, task, NO | {"fields": {"n": 1}}, 422, "invalid-input")
        old = (await root.get(f"{task}/question"))["id"] - 1
        assert "asked again" in await refusal(root, task, YES | {"question": old}, 409, "conflict")
        named = {"Grampus-Author": "ida"}
        await root.do("POST", f"{task}/answer", YES | {"reason": "a\x1b[2J\nb"}, headers=named)
        assert "approved by ida: a b" in await refusal(root, task, NO, 409, "conflict")
        assert await root.list("/questions") == []

    play(tmp_path, scenario)


def test_operators_answer_unless_who_names_others(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        anna, olga = await person(node, "anna", "viewer"), await person(node, "olga", "operator")
        hugo, boss = (
            await person(node, "hugo", "author", "hr_*"),
            await person(node, "boss", "admin", "*"),
        )
        ci = await add_user(node, "ci", "author", "etl_*")
        for name, why in (("nobody", "no active user"), ("hugo", "cannot see this workflow")):
            definition = {"definition": asking(who=[name])}
            assert why in (await root.send("POST", "/workflows", definition)).text
        await root.apply(asking())
        await root.apply(asking("etl_named", who=["anna", "ci"]))
        await root.apply(shell("etl_code"))
        code = await begin_task(node, await root.start("etl_code"))
        runs = [await root.start(name) for name in ("etl_pay", *3 * ["etl_named"])]
        plain, *named = [await decide(node, run) for run in runs]

        assert await anna.list("/questions?mine=true", "run") == runs[1:]
        first = await anna.get("/questions?limit=3")
        assert await anna.list(f"/questions?cursor={first['next']}", "run") == runs[3:]
        assert await hugo.list("/questions") == await hugo.list(f"/questions?run={runs[0]}") == []
        await refusal(hugo, plain, YES, 404, "not-found")
        assert "role operator for etl_pay" in await refusal(anna, plain, NO)
        assert "only people" in await refusal(code, plain)
        assert "names its user" in await refusal(ci, plain)
        assert "is for anna, ci, not for olga" in await refusal(olga, named[0], NO)
        for by, task in zip((olga, anna, ci, boss), (plain, *named), strict=True):
            assert (await by.do("POST", f"{task}/answer", YES))["state"] == "SUCCEEDED"

    play(tmp_path, scenario)


def test_a_group_in_who_and_the_credentials_of_cells():
    approve, viewer = Approve("Pay?", who=("group:/finance",)), Grant(Role.VIEWER, "*")
    anna = Caller(kind=CallerKind.BROWSER, name="anna", user="anna", grants=(viewer,))
    assert refuse_answer(anna, "pay", approve)
    anna = replace(anna, groups=("/finance",))
    assert not refuse_answer(anna, "pay", approve)
    assert refuse_answer(replace(anna, grants=()), "pay", approve)
    for kind in (CallerKind.TOKEN, CallerKind.KERNEL, CallerKind.NOTEBOOK_SERVER):
        assert refuse_answer(replace(anna, kind=kind, grants=(ADMIN,)), "pay", approve)


def test_second_bars_whoever_has_caused_the_run(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        anna, ben = await person(node, "anna", "admin", "*"), await person(node, "ben", "operator")
        headers = await people.add_token(node, "anna", kind=TokenKind.CLI)
        anna_again = Member(node, headers["Authorization"].split()[1])
        await root.apply(asking(second=True))
        await root.apply(one_task("etl_parent", {"type": "workflow", "name": "etl_pay"}))
        await root.apply(shell("etl_code"))

        direct = await anna.start("etl_pay")
        by_task = await (await begin_task(node, await anna.start("etl_code"))).start("etl_pay")
        await decide(node, await anna.start("etl_parent"), start=NewRun(1, msgspec.json.encode({})))
        sub_run = (await root.list("/runs?workflow=etl_pay", "id"))[0]
        tasks = [await decide(node, run) for run in (direct, by_task, sub_run)]
        for task in tasks:
            assert "anna started or retried this run" in await refusal(anna_again, task)
        assert "doesn't say who you are" in await refusal(root, tasks[0])
        parent = (await root.list("/runs?workflow=etl_parent", "id"))[0]
        assert await ben.list(f"/questions?run={parent}", "run") == []
        assert await ben.list(f"/questions?run={parent}&sub_runs=true", "run") == [sub_run]
        await ben.do("POST", f"{tasks[1]}/answer", YES)

        await anna.do("POST", f"{tasks[0]}/answer", NO)
        await ben.do("POST", f"/runs/{direct}/retry")
        await decide(node, direct)
        assert all(["a second person" in await refusal(by, tasks[0]) for by in (anna, ben)])

    play(tmp_path, scenario)


def test_an_operator_cannot_run_a_version_that_lacks_a_question(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        olga, ada = await person(node, "olga", "operator"), await person(node, "ada", "author")
        daily = {"schedule": {"cron": "0 3 * * *"}, "overlap": "allow"}
        await root.apply(shell("etl_pay") | daily)
        old = await olga.start("etl_pay")
        await node.finish(await node.begin(old))
        for fields in ({}, {"second": True}, {"second": True, "text": "Really?"}):
            await root.apply(asking(**fields) | daily)
        days = {"first": "2024-01-01", "last": "2024-01-01"}
        for version, is_refused in ((1, True), (2, True), (3, False), (4, False)):
            body = {"workflow": "etl_pay", "version": version}
            for path, sent in (("/runs", body), ("/backfills", body | days)):
                answer = await olga.send("POST", path, sent)
                assert (answer.status_code == 403) is is_refused, (version, answer.text)
            (item,) = (await olga.do("POST", "/runs:batch", {"items": [body]}))["items"]
            assert ("the approval one" in str(item)) is is_refused
            await ada.do("POST", "/runs", body)
        problem_of(await olga.send("POST", f"/runs/{old}/retry?from=one"), 403, "forbidden")
        await ada.do("POST", f"/runs/{old}/retry?from=one")

    play(tmp_path, scenario)


@pytest.mark.parametrize("period", [{}, {"per": "day"}])
def test_the_starter_of_a_run_cannot_approve_the_run_that_follows_it(tmp_path, period):
    midnight, hour = 1_704_067_200_000, 3_600_000

    async def scenario(node):
        root = await upgrade(node)
        olga, otto = await person(node, "olga", "operator"), await person(node, "otto", "operator")
        true = {"type": "shell", "command": "true"}
        await root.apply(one_task("etl_up", true) | {"schedule": {"cron": "0 3 * * *"}})
        schedule = {"after": ["etl_up"], "overlap": "queue", **period}
        await root.apply(asking(second=True) | {"schedule": schedule})
        first = await olga.do("POST", "/runs", {"workflow": "etl_up", "tick": "2024-01-01T03:00Z"})
        await root.do("POST", f"/runs/{first['id']}/tasks/one/set", {"state": "SUCCEEDED"})

        sql = "SELECT seen, (SELECT value FROM meta WHERE key = 'epoch') FROM follower"
        seen, epoch = await node.reads.query(lambda queries: queries.database.one(sql))
        run, tick = "a" * 12, midnight if period else midnight + 3 * hour
        await node.proposer.propose(
            FireFollower(tick, epoch, "etl_pay", 1, seen, seen, tick, run, b"{}", "")
        )
        task = await decide(node, run)
        assert "started" in await refusal(olga, task)
        await otto.do("POST", f"{task}/answer", YES)

    play(tmp_path, scenario)
