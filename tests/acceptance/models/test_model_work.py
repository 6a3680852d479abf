"""Models at work on a real node: scoring of files and incremental updates."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

from grampus.domain.run import RunState
from tests.support.processes.node import Ground
from tests.support.samples.onnx_models import linear_onnx

pytestmark = pytest.mark.serving


@pytest.fixture(scope="module")
def ground(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ground]:
    ground = Ground(tmp_path_factory.mktemp("models"))
    with ground.up(slots=4):
        yield ground


def printed(ground: Ground, *arguments: str, code: int = 0) -> str:
    done = ground.cli(*arguments, timeout=120)
    assert done.returncode == code, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def delay(ground: Ground) -> str:
    """The alias of a model: Y = a + 10 b."""
    path = Path(ground.folder, "model.onnx")
    path.write_bytes(linear_onnx([[1], [10]], [0]))
    printed(ground, "model", "add", "delay", str(path), "--alias", "prod", "--columns", "a,b")
    return "delay@prod"


def test_the_command_scores_what_is_missing(ground: Ground, delay: str) -> None:
    folder = Path(ground.folder, "parts")
    folder.mkdir()
    for number in range(5):
        Path(folder, f"{number}.csv").write_text(f"id,b,a\nx,2,{number}\n")
    out = Path(ground.folder, "scored")
    words = ("model", "score", delay, "--in", f"{folder}/*.csv", "--out", str(out), "--wait")
    found = json.loads(printed(ground, *words, "-o", "json"))
    assert (found["state"], found["model"]) == ("SUCCEEDED", "delay@1")
    assert (found["files"], found["rows"], found["before"]) == (5, 5, 0)
    assert Path(out, "3.csv").read_text() == "id,b,a,Y\nx,2,3,23\n"
    Path(folder, "3.csv").write_text("id,b,a\nx,two,3\n")
    Path(out, "4.csv").unlink()
    Path(folder, "2.csv").write_text("id,b,a\nx,2,2\ny,2,2\n")
    found = json.loads(printed(ground, *words, "-o", "json", code=1))
    assert (found["files"], found["rows"], found["before"]) == (2, 3, 2)
    assert Path(out, "4.csv").exists()


def test_the_command_says_how_to_go_on_after_a_fault(ground: Ground, delay: str) -> None:
    folder = Path(ground.folder, "faulty")
    folder.mkdir()
    Path(folder, "good.csv").write_text("a,b\n1,2\n")
    Path(folder, "bad.csv").write_text("a,b\n1,far\n")
    words = ("model", "score", delay, "--in", f"{folder}/*.csv", "--out", f"{folder}/out")
    done = ground.cli(*words, "--wait", timeout=120)
    assert done.returncode == 1
    assert "scored 1 file with 1 row:" in done.stderr
    assert done.stderr.endswith("run the same command again: it scores only what is missing\n")


def test_the_command_marks_bad_rows_and_renames_outputs(ground: Ground, delay: str) -> None:
    table = ground.write("test_set.csv", "a,b,Y\n1,2,20\n1,far,30\n")
    out = Path(ground.folder, "marked")
    words = ("model", "score", delay, str(table), "--out", str(out), "--wait")
    done = ground.cli(*words, "--on-error", "mark", "--rename", "Y=guess", timeout=120)
    assert done.returncode == 0, done.stderr
    assert "1 row could not be scored" in done.stdout + done.stderr
    assert "scored 1 file with 2 rows (1 with an error)" in done.stderr
    assert Path(out, "test_set.csv").read_text().startswith("a,b,Y,guess,error\n1,2,20,21,\n")
    refused = ground.cli(*words, "--gpu", "many")
    assert (refused.returncode, "--gpu takes" in refused.stderr) == (2, True)


def test_a_pattern_without_a_file_starts_no_run(ground: Ground, delay: str) -> None:
    before = printed(ground, "run", "list", "-o", "json")
    done = ground.cli("model", "score", delay, "--in", "*.cvs", "--out", "scored", "--wait")
    assert done.returncode == 2
    assert "no file matches *.cvs on the machine" in done.stderr
    own = Path(ground.folder, "own")
    own.mkdir()
    (own / "a.csv").write_text("a,b\n1,2\n")
    done = ground.cli("model", "score", delay, "--in", str(own), "--out", str(own))
    assert "the results need a folder of their own" in done.stderr
    assert printed(ground, "run", "list", "-o", "json") == before


def test_files_that_only_the_worker_may_see_are_left_to_it(ground: Ground, delay: str) -> None:
    """The folder stands for one of another account, or of a disk that is not mounted here."""
    done = ground.cli("model", "score", delay, "--in", "/not/here/*.csv", "--out", "scored")
    assert done.returncode == 0, done.stderr
    assert "note: no file matches /not/here/*.csv on the machine" in done.stderr


def test_a_workflow_scores_the_files_beside_it(ground: Ground, delay: str) -> None:
    ground.write("monday.csv", "a,b\n1,2\n")
    file = ground.write(
        "nightly.yaml",
        "workflow: nightly\nparams: {day: monday}\ntasks:\n"
        f"  score: {{score: {{model: {delay}, in: '{{{{ params.day }}}}.csv', out: by_day}}}}\n"
        "  tell: {shell: 'echo {{ tasks.score.output.rows }} rows'}\n",
    )
    with ground.client() as client:
        run = client.start(file, wait=True)
        assert run.state == RunState.SUCCEEDED, run.failure
        assert client.result(run, "score") == {"rows": 1, "files": 1, "before": 0}
    assert Path(ground.folder, "by_day/monday.csv").read_text() == "a,b,Y\n1,2,21\n"


SUM = """
class Sum:
    def __init__(self, folder):
        self.sum = int((folder / "sum.txt").read_text())

    def predict(self, x):
        return x + self.sum

    def update(self, data):
        self.sum += int(data["more"].sum())

    def save(self, folder):
        (folder / "sum.txt").write_text(str(self.sum))
"""
LEARN = """
from grampus import Retry, context, models, task, workflow

@task(retry=Retry(1))
def learn(number: int) -> dict:
    found = models.update("sum@prod", data={"more": [number]}, unchecked=True)
    if context().attempt == 1:
        raise SystemExit("lost after its work")
    return found

@workflow
def learning():
    for number in (1, 10, 100):
        learn(number)
"""


def test_updates_at_the_same_time_are_all_learned_once(
    ground: Ground, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(ground.folder)
    ground.write("own_sum.py", SUM)
    ground.write("sum.txt", "0")
    with ground.client() as client:
        client.models.add("sum", "own_sum:Sum", include=["sum.txt"], alias="prod")
        run = client.start(ground.write("learning.py", LEARN), wait=True)
        assert run.state == RunState.SUCCEEDED, run.failure
        # Each task was tried twice, and the second try found its data learned.
        assert client.result(run, "learn")["reason"] == "it has learned this data"
        client.models.download("sum@prod", Path(ground.folder, "got"))
        assert Path(ground.folder, "got/sum.txt").read_text() == "111"
        assert client.models.info("sum").count == 4


def test_the_command_skips_a_poisoned_update(ground: Ground) -> None:
    folder = Path(ground.folder)
    Path(folder, "slope.onnx").write_bytes(linear_onnx([[1]], [0]))
    x = np.arange(10, dtype=np.float32).reshape(-1, 1)
    np.savez(folder / "holdout.npz", x=x, y=x[:, 0] * 3.0)
    np.savez(folder / "good.npz", W=[[2.5]])
    np.savez(folder / "bad.npz", W=[[-9.0]])
    add = ("model", "add", "slope", f"{folder}/slope.onnx", "--alias", "prod")
    printed(ground, *add, "--replaceable", "W", "--holdout", f"{folder}/holdout.npz")
    assert printed(ground, "model", "update", "slope@prod", f"{folder}/good.npz") == "slope@2\n"
    words = ("model", "update", "slope", f"{folder}/bad.npz", "-o", "json")
    found = json.loads(printed(ground, *words, code=1))
    assert (found["model"], found["changed"]) == ("slope@2", False)
    assert found["reason"].startswith("r2 would go from 0.9")
    assert json.loads(printed(ground, *words, "--accept"))["model"] == "slope@3"


def test_a_workflow_scores_in_this_process(
    ground: Ground, delay: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    ground.write("tuesday.csv", "a,b\n1,2\n")
    file = ground.write(
        "scoring.py",
        "from grampus import score, workflow\n\n@workflow\ndef scoring(day: str):\n"
        f"    score('{delay}', '{{{{ params.day }}}}.csv', 'here')\n\n"
        "if __name__ == '__main__':\n    print(scoring.local(day='tuesday').outputs['score'])\n",
    )
    done = subprocess.run(
        [sys.executable, file], env=ground.env, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.endswith("{'rows': 1, 'files': 1, 'before': 0}\n")
    assert Path(ground.folder, "here/tuesday.csv").read_text() == "a,b,Y\n1,2,21\n"


def test_a_model_that_is_missing_is_named(ground: Ground) -> None:
    done = ground.cli("model", "score", "no_model", "--in", "x.csv", "--out", "y")
    assert done.returncode == 6
    assert "there is no model no_model" in done.stderr


PRICING = """
import price
from grampus import score, workflow

@workflow
def pricing():
    score("price@1", "prices.csv", "priced")

if __name__ == "__main__":
    pricing.local()
"""
COMPARING = """
import functools, os
import price
from grampus import models, task, workflow

load = functools.cache(models.load)

@task(reuse=True)
def compare(before=()):
    answers = [int(load(f"price@{n}").predict({"x": [10]})["predict"][0]) for n in (1, 2)]
    return [*before, [*answers, price.predict(10), load.cache_info().hits]]

@workflow
def comparing():
    return compare(compare())
"""


def test_versions_run_beside_the_projects_module_in_a_reused_process_and_locally(
    ground: Ground, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(ground.folder)
    for rate in (2, 3):
        ground.write("price.py", f"def predict(x): print('rate', {rate}); return x * {rate}")
        with ground.client() as client:
            client.models.add("price", "price:predict")
    ground.write("price.py", "def predict(x): return x * 100")
    file = ground.write("comparing.py", COMPARING)
    run = printed(ground, "run", "start", str(file), "--wait").split()[0]
    found = json.loads(printed(ground, "run", "result", run, "compare_2"))
    assert found == [[20, 30, 1000, 0], [20, 30, 1000, 2]]
    assert printed(ground, "run", "logs", run).count("rate 3") == 2
    ground.write("prices.csv", "x\n10\n")
    script = ground.write("pricing.py", PRICING)
    subprocess.run([sys.executable, script], env=ground.env, check=True, timeout=60)
    assert Path("priced/prices.csv").read_text() == "x,predict\n10,20\n"


def test_a_dataset_is_the_same_source_in_each_of_its_copies(ground: Ground, delay: str) -> None:
    table, out = Path(ground.folder, "export"), Path(ground.folder, "of_dataset")
    table.mkdir()
    score = {"score": {"model": delay, "in": "rows", "out": str(out)}, "reads": {"export": "rows"}}
    flow = ground.write("copies.yaml", json.dumps({"workflow": "copies", "tasks": {"s": score}}))
    with ground.client() as client:
        for name, rows, state in (("a", 1, "SUCCEEDED"), ("a", 2, "SUCCEEDED"), ("b", 3, "FAILED")):
            (table / "a.csv").unlink(missing_ok=True)
            (table / f"{name}.csv").write_text(f"a,b\n{rows},0\n")
            client.datasets.put("export", table)
            run = client.start(flow, wait=True)
            assert run.state == state, run.reason
    assert "export:a.csv, which is gone" in f"{run.reason} {run.failure}"
    assert [each.read_text() for each in out.glob("*.csv")] == ["a,b,Y\n2,0,2\n"]
