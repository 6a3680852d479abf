"""What the credentials of tasks and cells reach once a group is reserved."""

from grampus.domain.access.caller import Caller, CallerKind
from grampus.domain.access.notes import NoteRights
from grampus.domain.access.roles import Grant, Role
from grampus.ledger.reservations.commands import ReserveGroups
from tests.integration.api_node import play, problem_of, shell
from tests.integration.api_team import add_user, begin_task, one_task, upgrade

SHELL = {"type": "shell", "command": "true"}


async def reserve(node, group, pattern):
    """The API would refuse, because this node is not a cluster."""
    assert await node.proposer.propose(ReserveGroups(1, (group,), (pattern,), "x")) == ["reserved"]


def test_the_task_of_an_admin_does_not_reach_a_reserved_pattern_from_outside(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        body = {"groups": ["hr"], "patterns": ["hr_*"]}
        assert "need a cluster" in (await root.send("POST", "/reservations", body)).text
        for wrong in ({"groups": ["default"]}, {"patterns": ["*"]}, {"patterns": ["grampus.x"]}):
            problem_of(await root.send("POST", "/reservations", body | wrong), 422, "invalid-input")
        boss, etl = (
            await add_user(node, "boss", "admin", "*"),
            await add_user(node, "e", "author", "etl_*"),
        )
        await boss.apply(one_task("hr_pay", SHELL, group="hr"))
        await boss.apply(shell("tidy"))
        await boss.add_model("hr_model", b"x")
        pay, code = await boss.start("hr_pay"), await begin_task(node, await boss.start("tidy"))
        assert await code.list("/workflows") == ["hr_pay", "tidy"]

        await reserve(node, "hr", "hr_*")
        assert await code.list("/workflows") == ["tidy"]
        assert await code.list("/runs", "workflow") == ["tidy"]
        for path in (f"/runs/{pay}", "/workflows/hr_pay", "/models/hr_model"):
            problem_of(await code.send("GET", path), 404, "not-found")
        problem_of(await code.send("POST", "/runs", {"workflow": "hr_pay"}), 404, "not-found")
        mute = await code.send("PUT", "/alerts/mutes", {"workflows": "*", "seconds": 60})
        assert "reserved worker groups" in problem_of(mute, 403, "forbidden")["detail"]
        await code.start("tidy")
        assert await etl.list("/reservations") == []
        assert await boss.list("/reservations", "group") == ["hr"]
        await boss.do("DELETE", "/reservations?group=hr")
        await code.get(f"/runs/{pay}")

    play(tmp_path, scenario)


def test_cells_run_in_a_reserved_group_only_for_its_authors_and_its_secrets_stay_there(tmp_path):
    async def scenario(node):
        await upgrade(node)
        hanna, emil = [await add_user(node, f"{t}-a", "author", f"{t}_*") for t in ("hr", "etl")]
        await hanna.do("PUT", "/secrets/key?workflows=hr_*", {"value": "correct horse"})
        await reserve(node, "hr", "hr_*")

        async def start(by, **body):
            response = await by.send("POST", "/interpreters", body)
            return "" if response.is_success else response.json()["detail"]

        assert "reserved for the authors of hr_*" in await start(emil, group="hr")
        assert await start(hanna, group="hr", setup={"secrets": ["key"]}) == ""
        assert "reserved for the authors of hr_*" in await start(emil, group="hr")
        assert "stay in the worker group hr" in await start(hanna, setup={"secrets": ["key"]})
        assert await start(hanna) == ""

    play(tmp_path, scenario)


def test_a_barred_pattern_closes_its_folder_of_notes():
    grants = (Grant(Role.AUTHOR, "*"),)
    rights = NoteRights(grants, "anna", barred=("hr_*",))
    paths = ("hr/a.ipynb", "hr_pay/a.ipynb", "hrm/a.ipynb", "home/anna/a.ipynb")
    assert [rights.may_read(path) for path in paths] == [False, False, True, True]
    cell = Caller(kind=CallerKind.KERNEL, name="anna", grants=grants, barred=("hr_*",))
    names = ("hr_a", "h*", "*", "etl_*", None)
    assert [cell.may(Role.AUTHOR, name) for name in names] == [False, False, False, True, True]
