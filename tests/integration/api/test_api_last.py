"""With users, `last` changes a run or a backfill only if the caller has started it."""

from tests.integration.api_node import play, shell
from tests.integration.api_team import add_user, upgrade

CHANGES = [
    ("/runs/last/cancel", None),
    ("/runs/last/pause", None),
    ("/runs/last/retry", None),
    ("/runs/last/undo-writes", {}),
    ("/runs/last/tasks/a/cancel", None),
    ("/runs/last/tasks/a/set", {"state": "SKIPPED"}),
    ("/runs/last/tasks/a/ports", {"port": 6006}),
]


async def is_refused(person, method, path, body=None):
    answer = await person.send(method, path, body)
    return answer.status_code == 409 and "which you didn't start" in answer.text


def test_last_is_only_your_own_for_a_change(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        anna, ben = [await add_user(node, name, "author", "etl_*") for name in ("anna", "ben")]
        await anna.apply(shell("etl_a", schedule={"cron": "0 0 * * *"}))
        run = await anna.start("etl_a")
        for other in (ben, root):
            assert (await other.get("/runs/last"))["id"] == run
            assert await is_refused(other, "GET", "/runs/last?own=true")
            for path, body in CHANGES:
                assert await is_refused(other, "POST", path, body), path
        assert (await anna.get("/runs/last?own=true"))["id"] == run
        await ben.do("POST", f"/runs/{run}/pause")
        await anna.do("POST", "/runs/last/cancel")

        await root.start("etl_a")
        assert await is_refused(anna, "POST", "/runs/last/cancel")
        await root.do("POST", "/runs/last/cancel")

        dates = {"workflow": "etl_a", "first": "2026-01-01", "last": "2026-01-02"}
        await anna.do("POST", "/backfills", dates)
        for other in (ben, root):
            assert await is_refused(other, "POST", "/backfills/last/cancel")
        await ben.get("/backfills/last")
        await anna.do("POST", "/backfills/last/cancel")
        await root.do("POST", "/backfills", dates | {"first": "2026-02-01", "last": "2026-02-02"})
        await root.do("POST", "/backfills/last/cancel")

    play(tmp_path, scenario)
