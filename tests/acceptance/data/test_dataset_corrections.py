"""Corrections on a real node. Each command that Grampus suggests is run as it is printed."""

import re
import shlex

import pytest

from tests.acceptance.data.test_datasets import deploy, printed, succeed, warnings_of
from tests.support.processes.node import Ground


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("ground"))
    with ground.up():
        yield ground


@pytest.fixture
def client(ground):
    with ground.client() as client:
        yield client


def grampus(ground, *words):
    done = ground.cli(*map(str, words))
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def follow(ground, text, introduction, *more):
    command = re.search(f"{introduction}: grampus (.*)", text)
    assert command, text
    return grampus(ground, *shlex.split(command[1]), *more)


def files(client, name):
    return [each.path for each in client.datasets.files(name)]


def test_a_report_reads_what_a_run_for_its_date_has_corrected(ground, client):
    source = ground.tmp / "stock"
    copy = {"shell": 'cp "$TMPDIR/stock" d/', "writes": {"stock": "d"}}
    deploy(ground, client, "load", {"copy": copy}, schedule="0 2 1 1 *", params={"shop": "eu"})
    send = {"shell": "cat d/stock", "reads": {"stock": "d"}, "after": "loaded"}
    deploy(ground, client, "report", {"loaded": {"wait": {"after": "load"}}, "send": send})

    def report_after(text, *options):
        source.write_text(text)
        grampus(ground, "run", "start", "load", "--wait", *options)
        run = client.wait(client.submit("report", tick="2021-01-01T07:00"))
        return printed(client, run.id, "send"), " ".join(warnings_of(client, run.id))

    assert report_after("bad", "--tick", "2021-01-01") == ("bad", "")
    text, warning = report_after("other")
    assert (text, "doesn't see stock@2" in warning) == ("bad", True)
    assert report_after("good", "--tick", "2021-01-01") == ("good", "")


def test_a_retry_keeps_the_files_that_its_first_try_took(ground, client, tmp_path):
    (ground.tmp / "in").mkdir()
    (ground.tmp / "in/monday").touch()
    take = {"shell": 'find "$TMPDIR/in" -type f -exec mv -t d {} +', "writes": {"raw": "d"}}
    check = {"shell": "test ! -e d/monday", "reads": {"raw": "d"}}
    deploy(ground, client, "intake", {"take": take, "check": check}, atomic=True)
    run = client.wait(client.submit("intake")).id
    grampus(ground, "run", "retry", run, "--from", "take", "--wait")
    follow(ground, warnings_of(client, run)[0], "before it expires", tmp_path / "saved")
    assert (tmp_path / "saved/monday").exists()
    for name in (run, f"{run}@2"):
        assert f"--run {run}@1" in ground.cli("dataset", "show", "raw", "--run", name).stderr


def test_going_back_lists_its_runs_and_takes_back_their_other_datasets(ground, client, tmp_path):
    script = 'n=$(ls cursor | wc -l); touch "cursor/$n" "rows/$n"'
    fetch = {"shell": script, "writes": {"rows": "rows", "cursor": "cursor"}}
    deploy(ground, client, "crawl", {"fetch": fetch}, atomic=True)
    first, *later = (succeed(client, "crawl").id for _ in range(3))
    said = grampus(ground, "dataset", "put", "rows", "rows@1")
    assert re.findall(r"(\w+)  crawl  still has writes in cursor", said) == later
    assert said.count("dataset undo") == 1
    (tmp_path / "upload").touch()
    client.datasets.put("cursor", tmp_path)
    plan = follow(ground, said, "cursor too", "--dry-run")
    assert "would undo what 2 runs" in plan
    assert "would undo 1 upload: cursor@4\n" in plan
    assert files(client, "cursor") == ["upload"]
    follow(ground, said, "cursor too", "--yes")
    succeed(client, "crawl")
    assert files(client, "rows") == ["0", "1"]
    plan = grampus(ground, "run", "retry", first, "--from", "fetch", "--dry-run")
    said = follow(ground, plan, "all later writes", "--yes")
    assert ("to an empty folder" in said, "upload" in said) == (True, False)
    assert "nothing to undo" in grampus(ground, "dataset", "undo", first)
    succeed(client, "crawl")
    assert files(client, "rows") == ["0"]


def test_plans_give_the_command_that_includes_later_writers(ground, client):
    tasks = {
        "load": {"shell": 'cp "$TMPDIR/rate" d/raw', "writes": {"shop": "d"}},
        "build": {"shell": "cp d/raw d/built", "writes": {"shop": "d"}},
        "report": {"shell": "cat d/built", "reads": {"shop": "d"}},
    }
    deploy(ground, client, "marts", tasks, schedule="0 2 1 1 *")
    (ground.tmp / "rate").write_text("old")
    client.wait(client.submit("marts", tick="2021-01-01"))
    for command in (
        "run retry last --dependents --from load",
        "run retry last --latest --from load",
        "run start --like last --version 1 --keep-results --from load",
        "backfill start marts --from 2021-01-01 --to 2021-01-01 --version 1 --only all --task load",
    ):
        (ground.tmp / "rate").write_text(command)
        plan = grampus(ground, *command.split(), "--dry-run")
        assert f"{command.split('last ')[-1]},build" in plan
        assert "doesn't repeat" not in follow(ground, plan, "To include it", "--wait")
        *_, last_attempt = client.logs(next(client.runs(workflow="marts")).id, "report")
        assert last_attempt.text == command
