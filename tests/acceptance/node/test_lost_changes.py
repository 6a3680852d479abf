"""A run fails if it would lose a change, and keeps equal paths equal."""

import pytest

from tests.support.differential.lost_changes import ROWS, SHARED, declare, write_project
from tests.support.processes.node import Ground

LOSSES = {
    "rows = load(); graph_fills(rows); show(rows)": ROWS,
    "notes(maybe_note(False)); set_level(2); level()": "`set_level` sets `LEVEL`",
    "notes(note())": SHARED,
    "random.seed(1); draw_freely(1)": "seeds `random`",
}
PATHS = """
paths = write_all()
worst = bad(paths)
return show([good(paths, worst), index.map(paths, paths), worst[0] in paths])
"""
both_kinds = pytest.mark.parametrize("dynamic", [False, True])


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("changes"))
    with ground.up(slots=1):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client() as client:
        yield client


@pytest.fixture
def run(ground, client, tmp_path, dynamic):
    def run(body=None, state="SUCCEEDED", top=""):
        name = f"flow_{int(dynamic)}"
        if body:
            write_project(tmp_path, top + declare(name, body, dynamic))
            deployed = ground.cli("deploy", str(tmp_path), "--take-over")
            assert deployed.returncode == 0, deployed.stderr
        ended = client.wait(client.start(name), timeout=120)
        assert ended.state == state, ended.failure
        return ended

    return run


@pytest.mark.rotates("body")
@pytest.mark.parametrize("body", LOSSES)
@both_kinds
def test_a_loss_fails_the_run(run, body):
    assert LOSSES[body] in run(body, "FAILED").reason


@pytest.mark.parametrize("dynamic", [False])
def test_a_command_fails_only_if_the_original_is_used(run):
    body = (
        "used, unused = write_into('a'), write_into.options(name='other')('b')\n"
        "first = shell('touch {{ tasks.other.output }}/new', name='private')\n"
        "shell('touch {{ tasks.write_into.output }}/new', name='lost', after=first)\n"
        "show(used)"
    )
    reason = run(body, "FAILED").reason
    assert "lost" in reason
    assert "changed its copy of out/new, but `show` uses the original" in reason


@pytest.mark.rotates("dynamic")
@both_kinds
def test_equal_paths_stay_equal(run, client, dynamic):
    ended = run(PATHS)
    assert client.result(ended, "show.0" if dynamic else "show") == "[['b', 'c'], [0, 1, 2], True]"
    assert not ended.warnings


@pytest.mark.rotates("dynamic")
@both_kinds
def test_a_cached_task_fails_once_its_argument_is_used_later(run):
    assert not run("rows = load(); fill_once(rows); show(1)").warnings
    for body in ("rows = load(); fill_once(rows); show(rows)", None):
        assert ROWS in run(body, "FAILED").reason


@pytest.mark.parametrize("dynamic", [False])
def test_a_task_fails_if_a_later_one_would_get_the_published_copy_of_its_file(run, tmp_path):
    for name in ("stale", "same", "listed", "temporary", "final"):
        (tmp_path / f"{name}.csv").write_text("1\n")
    (tmp_path / "etl.log").write_text("1\n")
    body = (
        "shell('echo 1 > same.csv; echo 2 > new.csv; echo 2 >> etl.log', name='fine')\n"
        "shell('echo 2 > listed.csv', name='kept', files=['listed.csv'])\n"
        "shell('echo 2 > temporary.csv', name='dropped', scratch=['temporary.csv'])\n"
        "shell('cat *.csv; echo 2 > final.csv', name='last')"
    )
    assert not run(body).warnings
    ended = run(f"shell('echo 2 >> stale.csv; echo 22 > etl.log')\n{body}", "FAILED")
    assert "changed its copy of etl.log, stale.csv, but later tasks get" in ended.reason
    (tmp_path / "in").mkdir()
    (tmp_path / "in/bad.csv").write_text("1\n")
    (tmp_path / "in/.gitkeep").touch()
    removing = "shell('rm -r in; mv stale.csv old.csv'{})\nshell('rm final.csv')"
    ended = run(removing.format(""), "FAILED")
    assert "deleted its copy of in/bad.csv, stale.csv, but later tasks get" in ended.reason
    assert not run(removing.format(", scratch=['in', 'stale.csv']")).warnings
    top = "import os\n@task\ndef remove(earlier): os.remove('in/bad.csv')\n"
    assert "deleted its copy of in/bad.csv" in run("show(remove(show(1)))", "FAILED", top).reason


DRAWING = """
import numpy as np
np.random.seed(0)
library = {"shuffle": np.random.permutation}["shuffle"]
@task(reuse=False)
def first(): return library(9).tolist()
@task(reuse=False)
def second(is_drawing): return is_drawing and library(9).tolist()
set_seed = {"set": np.random.seed}["set"]
@task(reuse=False)
def reseeding(): set_seed(1)
"""


@pytest.mark.parametrize("dynamic", [False])
def test_only_one_task_of_a_run_may_draw_from_the_seed_of_the_import(run):
    assert not run("first(); second(False); reseeding()", top=DRAWING).warnings
    assert not run().warnings
    assert "same random numbers" in run("first(); second(True)", "FAILED", DRAWING).reason


HOLDING = """
import itertools, logging
class Client:
    def __init__(self, seed):
        self.rng, self.ids, self.calls = random.Random(seed), itertools.count(), 0
    def send(self):
        self.calls += 1
        logging.getLogger("client").debug("request %s", next(self.ids))
        return self.rng.random()
CLIENT, SAMPLER = Client(None), Client(0)
@task
def send(n): return CLIENT.send()
@task
def pick(n): return SAMPLER.send()
"""


@pytest.mark.rotates("dynamic")
@both_kinds
def test_a_generator_inside_a_global_fails_a_map_only_if_it_is_seeded(run):
    assert not run("send.map([1, 2, 3]); pick(1)", top=HOLDING).warnings
    assert "same random numbers" in run("pick.map([1, 2, 3])", "FAILED", HOLDING).reason
