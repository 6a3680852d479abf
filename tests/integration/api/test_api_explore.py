"""The search for workflows, and the calendar of a schedule."""

from grampus.domain.run import AttemptState
from tests.integration.api_node import play, problem_of, shell

SEARCH = "/api/v1/workflows:search"
COUNTS = ("planned", "succeeded", "failed", "running", "missing")


async def calendar(node, name, **query):
    answer = await node.client.get(f"/api/v1/schedules/{name}/calendar", params=query)
    assert answer.status_code == 200, answer.text
    return {day["date"]: day for day in answer.json()["days"]}


def counts(day):
    return {name: day[name] for name in COUNTS if day[name]}


def test_workflows_are_found_by_name_task_description_tag_and_owner(tmp_path):
    async def scenario(node):
        await node.staff()
        daily = {"cron": "0 2 * * *"}
        await node.apply(shell("crm", "dbt_build", tags=["sales"], owners=["data"], schedule=daily))
        await node.apply(shell("dbt_docs", "a", tags=["sales", "docs"]))
        await node.apply(shell("audit", "a", description="Checks the DBT models"))
        run = await node.start("crm")

        async def search(**query):
            return (await node.client.get(SEARCH, params=query)).json()

        first = await search(q="Dbt", limit=2)
        assert first["names"] == ["dbt_docs", "crm", "audit"]
        assert (first["tags"], first["owners"]) == ({"docs": 1, "sales": 2}, {"data": 1})
        crm = first["items"][1]
        assert (crm["tasks"], crm["schedules"]) == (["dbt_build"], ["at 02:00 every day (UTC)"])
        assert [each["id"] for each in crm["history"]] == [run]
        rest = await search(q="Dbt", limit=2, cursor=first["next"])
        assert ([each["name"] for each in rest["items"]], rest["next"]) == (["audit"], None)
        assert (await search(tag=["sales", "docs"]))["names"] == ["dbt_docs"]
        assert (await search(tag="sales", owner="data"))["names"] == ["crm"]
        assert (await search(q="%"))["names"] == []

    play(tmp_path, scenario)


def test_the_calendar_has_the_outcome_of_each_day_in_the_zone_of_the_schedule(tmp_path):
    async def scenario(node):
        await node.staff()
        # In UTC, each tick is on the day before.
        await node.apply(shell("load", schedule={"cron": "0 2 * * *", "tz": "Pacific/Auckland"}))
        assert not any(day["missing"] for day in (await calendar(node, "load")).values())
        runs = {day: await node.start("load", tick=f"2025-03-0{day}") for day in (2, 3, 5)}
        await node.finish(await node.begin(runs[2]))
        await node.finish(await node.begin(runs[3]), AttemptState.FAILED)
        days = await calendar(node, "load", year=2025)
        assert len(days) == 365
        assert [counts(days[f"2025-03-0{day}"]) for day in range(1, 6)] == [
            {"planned": 1},
            {"planned": 1, "succeeded": 1},
            {"planned": 1, "failed": 1},
            {"planned": 1},  # Nobody has asked for it.
            {"planned": 1, "running": 1},
        ]
        assert (days["2025-03-03"]["run"], days["2025-03-04"]["run"]) == (runs[3], None)
        await node.finish(await node.begin(again := await node.start("load", tick="2025-03-03")))
        await node.client.delete(f"/api/v1/runs/{runs[2]}")
        days = await calendar(node, "load", year=2025)
        assert (days["2025-03-02"]["succeeded"], days["2025-03-02"]["run"]) == (1, None)
        assert (days["2025-03-03"]["failed"], days["2025-03-03"]["run"]) == (0, again)
        assert not any(map(counts, (await calendar(node, "load", year=8999)).values()))
        problem_of(await node.client.get("/api/v1/schedules/none/calendar"), 404, "not-found")

    play(tmp_path, scenario)


def test_the_calendar_counts_hourly_and_weekly_ticks_across_clock_changes(tmp_path):
    async def scenario(node):
        await node.staff()
        zone = {"tz": "Europe/Berlin", "start": "2025-03-01"}
        both = {"hourly": {"cron": "0 * * * *", **zone}, "weekly": {"cron": "0 6 * * 1", **zone}}
        await node.apply(shell("load", schedules=both))
        hourly = await calendar(node, "load/hourly", year=2025)
        dates = ("2025-02-28", "2025-03-29", "2025-03-30", "2025-10-26")
        assert [hourly[date]["planned"] for date in dates] == [0, 24, 23, 25]
        weekly = await calendar(node, "load/weekly", year=2025)
        planned = [date for date, day in weekly.items() if day["planned"]]
        assert planned[:2] == ["2025-03-03", "2025-03-10"]

    play(tmp_path, scenario)
