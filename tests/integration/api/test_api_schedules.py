"""Tests schedules and their ticks over HTTP and on the command line."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import ANY

import pytest

from grampus.cli import main as cli
from grampus.domain.workflow import Schedule, Shell, Task, Workflow
from grampus.ids import run_id_of_key
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    BeginLeadership,
    FireTick,
    PlanSchedule,
    SkipTicks,
    pack_definition,
)
from tests.integration.api_node import Node, play, problem_of, shell
from tests.integration.cli_node import Node as CliNode
from tests.integration.cli_node import published

#: 2026-11-20 in Paris, where a day begins at 23:00 in UTC.
TICK = 1_795_129_200_000
DAY = 86_400_000
SIX = {"cron": "0 0 * * *", "tz": "Europe/Paris"}


def commands(epoch: int) -> list[PlanSchedule | SkipTicks | FireTick]:
    """Creates a schedule with three missed ticks, one run, and a next tick."""
    run = run_id_of_key(f"schedule:nightly:{TICK}")
    first = TICK - 3 * DAY
    return [
        PlanSchedule(1, epoch, "nightly", 1, first),
        SkipTicks(TICK, epoch, "nightly", 1, first, TICK - DAY, 3, TICK, "missed"),
        FireTick(TICK + 250, epoch, "nightly", 1, TICK, TICK + DAY, run, b"{}", ""),
    ]


def test_a_schedule_shows_its_plan_and_its_past(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("nightly", schedule=SIX))
        await node.apply(shell("plain"))
        await node.staff()
        base = "/api/v1/schedules"
        (shown,) = (await node.client.get(base)).json()["items"]
        assert (shown["name"], shown["next"], shown["last"]) == ("nightly", None, None)
        answers = await node.proposer.propose(*commands(node.epoch))
        assert answers == ["planned", "missed", "run"]
        shown = (await node.client.get(f"{base}/nightly")).json()
        assert shown["next"] == "2026-11-20T23:00:00.000Z"
        assert shown["next_local"] == "2026-11-21T00:00:00+01:00"
        assert shown["schedule"] == SIX
        assert shown["last"]["outcome"] == "run"
        page = (await node.client.get(f"{base}/nightly/ticks?limit=1")).json()
        assert page["items"] == [shown["last"] | {"state": "running", "why": ANY}]
        found = (await node.client.get(f"/api/v1/runs/{shown['last']['run']}")).json()
        assert found["tick"] == shown["last"]["tick"] == "2026-11-19T23:00:00.000Z"
        page = (
            await node.client.get(f"{base}/nightly/ticks", params={"cursor": page["next"]})
        ).json()
        (missed,) = page["items"]
        assert (missed["outcome"], missed["count"], page["next"]) == ("missed", 3, None)
        assert missed["last"] == "2026-11-18T23:00:00.000Z"

    play(tmp_path, scenario)


def test_what_is_to_come_is_foretold_from_now_on(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("nightly", schedule=SIX))
        await node.apply(shell("over", schedule={"cron": "0 0 * * *", "end": "2026-01-01"}))
        answer = await node.client.get("/api/v1/schedules/nightly/next?count=40")
        items = answer.json()["items"]
        assert len(items) == 40
        assert len({item["tick"] for item in items}) == 40
        assert all(item["local"][11:19] == "00:00:00" for item in items)
        assert (await node.client.get("/api/v1/schedules/over/next")).json() == {"items": []}
        problem_of(await node.client.get("/api/v1/schedules/none/next"), 404, "not-found")
        problem_of(
            await node.client.get("/api/v1/schedules/over/next?count=101"), 422, "invalid-input"
        )

    play(tmp_path, scenario)


def test_one_of_several_schedules_has_its_name_in_the_path(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        later = {"cron": "0 5 * * *"}
        await node.apply(shell("report", schedules={"eu": SIX, "us": later}))
        base = "/api/v1/schedules"
        items = (await node.client.get(base)).json()["items"]
        assert [(item["name"], item["workflow"]) for item in items] == [
            ("report/eu", "report"), ("report/us", "report")
        ]  # fmt: skip
        for path in ("report/eu", "report%2Feu"):
            assert (await node.client.get(f"{base}/{path}")).json()["schedule"] == SIX
            (tick,) = (await node.client.get(f"{base}/{path}/next?count=1")).json()["items"]
            assert tick["local"][11:] == "00:00:00+01:00"
            assert (await node.client.get(f"{base}/{path}/ticks")).json()["items"] == []
        answer = await node.client.post(f"{base}/report/eu/pause")
        assert answer.json() == {"name": "report/eu", "paused": True}
        items = (await node.client.get(base)).json()["items"]
        assert [item["paused"] for item in items] == [True, False]
        for method, path in (("GET", "report"), ("GET", "report/ticks"), ("POST", "report/pause")):
            answer = await node.client.request(method, f"{base}/{path}")
            problem = problem_of(answer, 404, "not-found")
            assert "name one of them: report/eu, report/us" in problem["detail"]

    play(tmp_path, scenario)


def test_a_schedule_after_others_says_what_it_waits_for(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        both = {"after": ["nightly", "crm"], "per": "day", "tz": "", "overlap": "queue"}
        applied = await node.apply(shell("report", schedule=both))
        assert applied["note"].splitlines() == [
            f"report starts after {name}, and there is no such workflow yet"
            for name in ("nightly", "crm")
        ]
        await node.apply(shell("nightly", schedule=SIX | {"overlap": "allow"}))
        await node.apply(shell("crm"))
        applied = await node.apply(shell("report", schedule=both))
        assert applied["created"]  # It has the time zone of `nightly` now.
        assert "crm, which has no planned ticks: give it a schedule" in applied["note"]
        shown = (await node.client.get("/api/v1/schedules/report")).json()
        assert shown["tz"] == "Europe/Paris"
        assert (await node.client.get("/api/v1/schedules/report/next")).json() == {"items": []}
        await node.staff()
        await node.proposer.propose(*commands(node.epoch))
        run = (await node.client.get("/api/v1/schedules/nightly/ticks")).json()["items"][0]["run"]
        await node.finish(await node.begin(run))
        page = (await node.client.get("/api/v1/schedules/report/ticks")).json()
        (waiting,) = page["items"]
        assert waiting["local"] == "2026-11-20T00:00:00+01:00"
        assert waiting["outcome"] == "waiting"
        assert waiting["reason"] == "nightly is there, crm has no planned tick"

    play(tmp_path, scenario)


def test_the_next_ticks_of_all_schedules_are_in_order(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("nightly", schedule={"cron": "0 0 * * *"}))
        await node.apply(shell("hourly", schedule={"every": 3_600_000}))
        await node.apply(shell("over", schedule={"cron": "0 0 * * *", "end": "2026-01-01"}))
        await node.client.post("/api/v1/schedules/nightly/pause")
        address = "/api/v1/schedules:next"
        found = (await node.client.get(address)).json()
        assert found["more"] is False
        names = [item["name"] for item in found["items"]]
        assert (names.count("hourly"), names.count("nightly")) == (24, 1)
        ticks = [item["tick"] for item in found["items"]]
        assert ticks == sorted(ticks)
        (nightly,) = [item for item in found["items"] if item["name"] == "nightly"]
        assert nightly["paused"] is True
        assert nightly["local"][11:19] == "00:00:00"
        found = (await node.client.get(f"{address}?each=2")).json()
        assert sorted(item["name"] for item in found["items"]) == ["hourly", "hourly", "nightly"]
        assert found["more"] is True
        end = ticks[1].replace("Z", "+00:00")  # The `+` arrives as a space.
        found = (await node.client.get(f"{address}?until={end}")).json()
        assert [item["tick"] for item in found["items"]] == [
            tick for tick in ticks if tick <= ticks[1]
        ]
        found = (await node.client.get(f"{address}?until=8999-01-01T00:00:00Z")).json()
        assert (len(found["items"]), found["more"]) == (1_000, True)
        assert (await node.client.get(f"{address}?until=2001-01-01T00:00:00Z")).json() == {
            "items": [], "more": False
        }  # fmt: skip
        for wrong in ("tomorrow", "2026-11-21", "2026-11-21T06:00:00", "2026-13-21T06:00:00Z"):
            answer = await node.client.get(address, params={"until": wrong})
            (problem,) = problem_of(answer, 422, "invalid-input")["problems"]
            assert (problem["field"], problem["found"]) == ("query.until", repr(wrong))

    play(tmp_path, scenario)


def test_a_schedule_is_paused_and_resumed(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.apply(shell("nightly", schedule=SIX))
        for what, paused in (("pause", True), ("resume", False)):
            for _ in range(2):
                answer = await node.client.post(f"/api/v1/schedules/nightly/{what}")
                more = {} if paused else {"due": 0, "outlook": "", "notes": []}
                assert answer.json() == {"name": "nightly", "paused": paused, **more}
            shown = (await node.client.get("/api/v1/schedules/nightly")).json()
            assert (shown["paused"], shown["paused_by"]) == (paused, "user" if paused else "")
        problem_of(await node.client.post("/api/v1/schedules/none/pause"), 404, "not-found")

    play(tmp_path, scenario)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[CliNode]:
    for name in ("GRAMPUS_SERVER", "GRAMPUS_TOKEN", "GRAMPUS_TOKEN_FILE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("GRAMPUS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "etc"))
    (tmp_path / "node").mkdir()
    with published(tmp_path / "node", tmp_path / "state") as node:
        schedule = Schedule(cron="0 0 * * *", tz="Europe/Paris")
        workflow = Workflow("nightly", (Task("a", Shell("true")),), schedule=schedule)
        node.command(ApplyWorkflow(1, "nightly", pack_definition(workflow.content())))
        yield node


@pytest.fixture
def grampus(capsys: pytest.CaptureFixture[str]) -> Callable[..., tuple[int, str, str]]:
    def run(*arguments: str) -> tuple[int, str, str]:
        with pytest.raises(SystemExit) as leave:
            cli.main(["schedule", *arguments])
        out, err = capsys.readouterr()
        return int(leave.value.code or 0), out, err

    return run


def test_the_command_line_tells_the_time_of_the_zone(
    node: CliNode, grampus: Callable[..., tuple[int, str, str]]
) -> None:
    code, out, err = grampus("ticks", "nightly")
    assert (code, out) == (0, "")
    assert "nightly has no past ticks yet" in err
    epoch = node.command(BeginLeadership(1, "n1", 1))
    assert isinstance(epoch, int)
    for command in commands(epoch):
        node.command(command)
    _, out, _ = grampus("list")
    (line,) = out.splitlines()[1:]
    assert (
        line.split()
        == (
            "nightly ACTIVE 2026-11-21 00:00:00 +01:00 run 2026-11-20 00:00:00 +01:00"
            " 0 0 * * * Europe/Paris (at 00:00 every day)"
        ).split()
    )
    _, out, _ = grampus("ticks", "nightly")
    fired, missed = out.splitlines()[1:]
    assert fired.startswith("2026-11-20 00:00:00 +01:00  running  run ")
    assert fired.endswith("0.2s")
    assert "missed" in missed
    assert missed.endswith("3 ticks: too late")
    _, out, _ = grampus("ticks", "nightly", "--limit", "1", "-o", "json")
    (tick,) = json.loads(out)
    assert tick["local"] == "2026-11-20T00:00:00+01:00"
    _, out, _ = grampus("next", "nightly", "--count", "3")
    assert len(out.splitlines()) == 4
    lines = grampus("next", "--count", "2")[1].splitlines()
    assert lines[0].split() == ["NAME", "STATE", "LOCAL", "UTC"]
    assert [line.split()[:2] for line in lines[1:]] == [["nightly", "ACTIVE"]] * 2
    assert len(json.loads(grampus("next", "-o", "json")[1])) == 20
    code, out, err = grampus("pause", "nightly")
    assert (code, out) == (0, "")
    assert "grampus schedule resume nightly" in err
    assert "PAUSED" in grampus("list")[1]
    assert "these ticks start no runs" in grampus("next", "nightly")[2]
    assert grampus("resume", "nightly")[0] == 0
    assert json.loads(grampus("list", "-o", "json")[1])[0]["paused"] is False
    assert grampus("next", "none")[0] == 6
