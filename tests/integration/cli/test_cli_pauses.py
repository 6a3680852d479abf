"""Pauses with an end, and those of projects, through the command line and the API."""

import json
import time
from datetime import UTC, datetime, timedelta

import pytest

from grampus.cli.times import parse_time
from grampus.sdk.client import Client
from tests.integration.api_node import play, shell
from tests.integration.api_team import add_user, upgrade
from tests.integration.cli_node import caller, found

FLOW = 'workflow: {}\nschedule: {{cron: "0 6 * * *"}}\ntasks: {{a: {{shell: "true"}}}}\n'
DAY = (datetime.now(UTC) + timedelta(days=3)).date()
END = f" until {DAY} 11:30:00 +05:30"


@pytest.fixture
def india():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "IST-5:30")
        time.tzset()
        yield
    time.tzset()


@pytest.fixture
def grampus(tmp_path, monkeypatch, capsys, india):
    (project := tmp_path / "shop").mkdir()
    for name in ("load", "report"):
        (project / f"{name}.yaml").write_text(FLOW.format(name))
    (project / "grampus.yaml").write_text("project: shop\nformat: 3\nworkflows: [.]\n")
    with found(tmp_path, monkeypatch):
        call = caller(capsys)
        assert call("deploy", str(project))[0] == 0
        yield call


@pytest.mark.parametrize("kind", ["schedule", "workflow"])
def test_the_end_shows_wherever_the_pause_does(grampus, kind):
    assert f"is paused{END};" in grampus(kind, "pause", "load", "--until", f"{DAY}T11:30")[2]
    assert f"PAUSED{END}" in grampus("schedule", "list")[1]
    assert END in grampus("workflow", "list")[1]
    assert END in grampus("workflow", "show", "load")[1]
    assert f"load is paused{END}" in grampus("schedule", "next", "load")[2]
    for name in (["load"], []):
        ticks = json.loads(grampus("schedule", "next", *name, "-o", "json")[1])
        own = [each for each in ticks if each.get("name", "load") == "load"]
        assert [each["paused"] for each in own] == [each["tick"] < str(DAY) for each in own]


@pytest.mark.parametrize("target", ["load", "--project shop"])
def test_resuming_one_pause_names_the_other(grampus, target):
    grampus("workflow", "pause", "load", "--until", f"{DAY}T11:30")
    code, _, said = grampus("schedule", "resume", *target.split())
    assert code == 0
    assert f"workflow load is still paused{END}; to resume it: grampus workflow resume load" in said
    assert "report" not in said
    grampus("schedule", "pause", *target.split())
    assert "grampus schedule resume load" in grampus("workflow", "resume", "load")[2]
    assert "still paused" not in grampus("schedule", "resume", *target.split())[2]


def test_a_run_that_waits_for_its_workflow_says_how_to_resume_it(grampus):
    advice = f"the run waits, because workflow load is paused{END}; to resume it: grampus workflow"
    _, failed, said = grampus("run", "start", "load")
    assert "paused" not in said
    grampus("run", "set", failed.strip(), "a", "failed")
    grampus("workflow", "pause", "load", "--until", f"{DAY}T11:30")
    code, run, said = grampus("run", "start", "load")
    assert (code, advice in said) == (0, True)
    assert advice in grampus("run", "show", run.strip())[2]
    assert "paused" not in grampus("run", "show", failed.strip())[2]
    assert advice in grampus("run", "retry", failed.strip(), "--from", "a")[2]
    assert advice in grampus("run", "wait", run.strip(), "--timeout", "1s")[2]


def test_next_is_the_first_tick_after_all_pauses_that_end(grampus):
    def listed():
        return json.loads(grampus("schedule", "list", "-o", "json")[1])[0]["next"]

    coming = listed()
    grampus("schedule", "pause", "load", "--until", f"{DAY}T06:00Z")
    assert f"{DAY} 06:00:00 +00:00" in grampus("schedule", "list")[1]
    grampus("workflow", "pause", "load", "--until", f"{DAY}T06:01Z")
    assert listed().startswith(f"{DAY + timedelta(days=1)}T06:00")
    grampus("workflow", "pause", "load")
    assert listed() == coming
    load, report = (line.split()[:3] for line in grampus("schedule", "list")[1].splitlines()[1:])
    assert load == ["load", "PAUSED", "-"]
    assert "-" not in report


def test_what_is_refused_pauses_nothing(grampus):
    for arguments, cause in {
        "load --until 2020-01-01": "is in the past",
        "load --until 9999-12-31": "ten years",
        "load --until soon": "a duration, such as",
        "load --force": "only for --until",
        "load --project shop": "either",
        "": "either",
        "--project shop --until 2h --force": "pass the NAME",
        "--project shop --until 2020-01-01": "is in the past",
        "--project shopp": "no project shopp",
    }.items():
        code, _, said = grampus("schedule", "pause", *arguments.split())
        assert code != 0
        assert cause in said
    assert "PAUSED" not in grampus("schedule", "list")[1]


def test_a_project_leaves_a_pause_by_name_alone(grampus):
    grampus("schedule", "pause", "report")
    assert "add --force" in grampus("schedule", "pause", "report", "--until", "2h")[2]
    said = grampus("schedule", "pause", "--project", "shop", "--until", f"{DAY}T06:00Z")[2]
    assert said.startswith(f"paused 1 schedule of shop{END};")
    assert "report stays paused, by " in said
    said = grampus("schedule", "resume", "--project", "shop")[2]
    assert said.startswith("resumed 1 schedule of shop\nreport stays paused")
    assert grampus("schedule", "pause", "report", "--until", "2h", "--force")[0] == 0
    with Client() as client:
        load, report = client.schedules()
    assert not load.paused
    assert timedelta(hours=1) < report.paused_until - datetime.now(UTC) <= timedelta(hours=2)


@pytest.mark.parametrize(
    ("text", "meant"), [("13:00", "21T13:00"), ("12:00", "22T12:00"), ("1d2h", "22T14:00")]
)
def test_an_end_lies_ahead(india, text, meant):
    now = datetime.fromisoformat("2026-11-21T12:00+05:30")
    expected = datetime.fromisoformat(f"2026-11-{meant}+05:30")
    assert parse_time("--until", text, now, ahead=True) == expected


def test_a_project_needs_the_role_for_all_its_schedules(tmp_path):
    async def scenario(node):
        root = await upgrade(node)
        items = [
            {"definition": shell(x, schedule={"cron": "0 3 * * *"})} for x in ("etl_a", "hr_b")
        ]
        await root.do("POST", "/deployments", {"source": "shop", "items": items})
        for name, patterns, status in ("ann", ["etl_*"], 403), ("bob", ["web_*"], 404):
            member = await add_user(node, name, "operator", *patterns)
            for action in ("pause", "resume"):
                refused = await member.send("POST", f"/sources/shop/{action}")
                assert (refused.status_code, "hr_b" in refused.text) == (status, False)
        assert await root.list("/schedules", "paused") == [False, False]
        both = await add_user(node, "eve", "operator", "etl_*", "hr_*")
        await both.do("POST", f"/sources/shop/pause?until={DAY}T06:00:00Z")
        ends = await root.list("/workflows:search", "schedules_paused_until")
        assert ends == [f"{DAY}T06:00:00.000Z"] * 2
        assert f"source shop until {ends[0]}" in await root.list("/audit", "target")

    play(tmp_path, scenario)
