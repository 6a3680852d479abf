"""Trying an edit, rerunning an element and debugging a task repeat nothing else."""

import shlex
import subprocess
import sys
import tracemalloc

import pytest

from grampus.errors import Refused
from tests.support.processes.node import Ground

SALES = """
from grampus import task, workflow

@task
def extract(region):
    return {(region, 1): 20}

@task
def report(rows):
    total = sum(rows.values())
    return total / DIVISOR

@workflow
def sales(region: str = "us"):
    report(extract(region))
"""


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("edit"))
    with ground.up(slots=2):
        yield ground


@pytest.fixture(scope="module")
def client(ground):
    with ground.client(timeout=30) as client:
        yield client


@pytest.fixture(scope="module")
def failed(ground, client):
    path = ground.write("sales.py", SALES.replace("DIVISOR", "0"))
    return client.start(path, {"region": "eu"}, wait=True)


def test_a_trial_reuses_results_and_leaves_production_alone(ground, client, failed):
    path = ground.write("sales.py", SALES.replace("DIVISOR", "4"))
    start = ["run", "start", str(path), "--trial", "--like", failed.id, "--from", "report"]
    refused = ground.cli(*start, "-p", "region=us")
    assert "extract uses region" in refused.stderr
    done = ground.cli(*start, "--wait")
    assert done.returncode == 0, done.stderr
    assert "reusing the results of extract." in done.stderr
    run = client.run("last")
    assert (run.trial, run.params, run.tick) == (True, {"region": "eu"}, failed.tick)
    assert client.result(run, "report") == 5
    assert not client.task(run, "extract").attempts
    assert client.workflow("sales").version == failed.version


def test_one_element_of_a_sweep_runs_again(ground, client):
    text = """
workflow: sweep
tasks:
  fit:
    map: [0, 1, 2]
    max_failed: 1
    shell: test {{ item }}$GRAMPUS_ATTEMPT != 11 && echo n=$GRAMPUS_ATTEMPT > $GRAMPUS_OUTPUT
  best: {shell: "true", after: [fit]}
"""
    run = client.start(ground.write("sweep.yaml", text), wait=True)
    assert run.state == "SUCCEEDED", run.reason
    with pytest.raises(Refused, match=r"--from fit\.1"):
        client.retry(run)
    for element, attempts in ("fit.1", [1, 2, 1]), ("fit.2", [1, 2, 2]):
        assert client.retry(run, element).tasks == ("fit", "best")
        assert client.wait(run).state == "SUCCEEDED"
        assert [int(each["n"]) for each in client.result(run, "fit")] == attempts


def test_a_job_keeps_what_it_writes_and_its_checkpoints(ground, client, tmp_path):
    (tmp_path / "job.sh").write_text(
        "mkdir out; echo best > out/model; echo step > $1/epoch; touch 'a\\b'\n"
        "head -c 2000000 /dev/zero > large\n"
    )
    options = ["--folder", str(tmp_path), "--max-kept", "1MiB"]
    done = ground.cli("submit", *options, "sh", "job.sh", "{checkpoints}")
    assert done.returncode == 0, done.stderr
    assert "kept 2 files" in done.stderr
    assert "large: the limit is 1 MiB" in " ".join(
        each.text for each in client.run("last").warnings
    )
    target = tmp_path / "fetched"
    ground.cli("run", "files", "last", "--to", str(target))
    files = {str(x.relative_to(target)): x.read_text() for x in target.rglob("*") if x.is_file()}
    assert files == {"out/model": "best\n", "_checkpoints/epoch": "step\n"}


def debug(ground, *arguments, typed=""):
    command = [*ground.base_command, "run", "debug", *arguments]
    return subprocess.run(
        command, input=typed, env=ground.env, cwd=ground.folder, text=True, capture_output=True
    )


def test_the_debugger_stops_at_the_exception_with_the_real_inputs(ground, client, failed):
    assert "--yes" in debug(ground, failed.id, "report").stderr
    done = debug(ground, failed.id, "report", "--yes", typed="p rows, total\nq\n")
    assert "ZeroDivisionError" in done.stderr
    assert "({('eu', 1): 20}, 20)" in done.stdout
    assert done.returncode == 1
    assert len(client.task(failed, "report").attempts) == 1


def test_the_hints_lead_from_a_failure_in_a_library_to_its_fix(ground):
    def paste(done, label, *more, typed=""):
        line = next(x for x in done.stderr.splitlines() if x.startswith(f"  {label}:"))
        words = shlex.split(line.partition(":")[2])[1:]
        return subprocess.run(
            [*ground.base_command, *words, *more],
            input=typed, env=ground.env, cwd=ground.folder, text=True, capture_output=True,
        )  # fmt: skip

    def write(code):
        text = SALES.replace("total / DIVISOR", code).replace("def sales", "def parse")
        return ground.write("parse.py", f"import json{text}")

    done = ground.cli("run", "start", str(write("json.loads('x')")), "--trial", "--wait")
    assert '      File "parse.py", line 11, in report\n' in done.stderr
    assert "      ... 3 frames in json\n" in done.stderr
    session = paste(done, "debug it", "--yes", typed="p total\ndown\nq\n")
    assert "... 3 frames in json" in session.stderr
    assert "(Pdb) 20\n" in session.stdout
    assert ")loads()" in session.stdout

    write("breakpoint()")
    done = paste(done, "try your edit")
    assert "it stopped at a breakpoint()" in done.stderr
    session = paste(done, "debug it", "--yes", typed="q\n")
    assert (session.returncode, session.stdout.count("(Pdb)")) == (1, 1)
    assert "Traceback" not in session.stderr

    write("total")
    assert paste(done, "try your edit").returncode == 0


def test_a_fix_can_be_tried_from_a_script(ground, failed, tmp_path):
    (tmp_path / "sales.py").write_text(SALES.replace("DIVISOR", "8"))
    done = debug(ground, failed.id, "report", "--code", tmp_path, "--to", tmp_path / "case")
    assert done.returncode == 0, done.stderr
    assert b"2.5" in subprocess.check_output([sys.executable, tmp_path / "case/debug.py"])


def test_an_element_of_a_shell_task_gets_its_files_but_not_the_clusters_secrets(
    ground, client, monkeypatch
):
    text = """
workflow: scripts
tasks:
  make: {shell: echo made > a.txt, files: [a.txt]}
  use:
    map: [x, y]
    env: {KEY: "{{ secrets.key }}"}
    shell: echo {{ item }} $(cat {{ tasks.make.files }}/a.txt) $KEY; false
"""
    client.secrets.put("key", "correct horse battery")
    run = client.start(ground.write("scripts.yaml", text), wait=True)
    assert "use.0" in debug(ground, run.id, "use", "--yes").stderr
    assert "SECRET_KEY" in debug(ground, run.id, "use.1", "--yes").stderr
    monkeypatch.setitem(ground.env, "SECRET_KEY", "mine")
    done = debug(ground, run.id, "use.1", "--yes", typed="echo in $GRAMPUS_TASK\n")
    assert done.stdout == "y made mine\nin use.1\n", done.stderr


def test_an_element_with_a_large_item_can_be_debugged(ground, client):
    text = """
from grampus import task, workflow

@task
def batches():
    return [list(range(10_000))]

@task
def count(batch):
    return len(batch)

@workflow
def batched():
    count.map(batches())
"""
    run = client.start(ground.write("batched.py", text), wait=True)
    done = debug(ground, run.id, "count.0", "--yes")
    assert "returned 10000" in done.stdout, done.stderr


def test_one_command_fetches_the_files_of_a_sweep(ground, tmp_path):
    (tmp_path / "config").write_text("same\n")
    (tmp_path / "job.sh").write_text("test $1 != b && echo $1 > model && cp -p config copy")
    options = ["--folder", str(tmp_path), "--each", "n=a,b,c"]
    submitted = ground.cli("submit", *options, "sh", "job.sh", "{n}")
    target = tmp_path / "fetched"
    done = ground.cli("run", "files", "last", "--to", str(target))
    assert {str(x.relative_to(target)): x.read_text() for x in target.glob("*/*")} == {
        "0/model": "a\n", "0/copy": "same\n", "2/model": "c\n", "2/copy": "same\n",
    }, done.stderr  # fmt: skip
    assert ground.cli("run", "files", "last", "job", "model", "--to", "-").stdout == "a\nc\n"
    assert "run files" in submitted.stderr


def test_a_large_file_is_downloaded_in_pieces(ground, client, tmp_path):
    text = "workflow: big\ntasks:\n  make: {shell: truncate -s 30M model, files: [model]}"
    run = client.start(ground.write("big.yaml", text), wait=True)
    tracemalloc.start()
    try:
        with open(tmp_path / "model", "wb") as file:
            client.download_file(run, "make", "model", file)
        assert tracemalloc.get_traced_memory()[1] < 10 << 20
    finally:
        tracemalloc.stop()
    assert (tmp_path / "model").stat().st_size == 30 << 20


@pytest.mark.parametrize("arguments", ["data=REFERRING", "blob=history.store(REFERRING)"])
def test_the_arguments_of_a_call_cannot_name_stored_results(ground, client, arguments):
    text = f"""
import os
from grampus import task, workflow
from grampus.domain.flow.calls import Call, Changes, Exchange, NewCall
from grampus.domain.values.references import REFERRING
from grampus.sdk.dynamic.cluster_history import ClusterHistory
from grampus.tasks.spec import decode_spec

@task
def read(): ...

@workflow(dynamic=True, tasks=[read])
def by_hash():
    history = ClusterHistory(decode_spec(open(os.environ["GRAMPUS_SPEC"], "rb").read()))
    call = NewCall(Call("read", "x", 0), "pickle", {arguments})
    history.exchange(Exchange(Changes(0, (call,)), 0, 0, False))
"""
    run = client.start(ground.write("by_hash.py", text), wait=True)
    assert "can't refer to stored results" in run.reason


def test_your_working_copy_has_the_shared_code_of_its_project(ground, client, tmp_path):
    for folder in ("flows", "src"):
        (tmp_path / folder).mkdir()
    (tmp_path / "grampus.yaml").write_text("project: shop\nformat: 3\nworkflows: [flows]\n")
    (tmp_path / "src/rates.py").write_text("RATE = 0")
    text = "import rates" + SALES.replace("DIVISOR", "rates.RATE").replace("sales", "shop")
    (tmp_path / "flows/shop.py").write_text(text)
    ground.cli("run", "start", str(tmp_path / "flows/shop.py"), "--trial", "--wait")
    (tmp_path / "src/rates.py").write_text("RATE = 10")
    done = debug(ground, "last", "report", "--yes", "--code", tmp_path / "flows")
    assert "returned 2.0" in done.stdout, done.stderr
