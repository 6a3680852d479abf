"""A run warns about the changes that it loses, and keeps equal paths equal."""

import pytest

from tests.support.differential.lost_changes import ROWS, SHARED, declare, write_project
from tests.support.processes.node import Ground

LOSSES = """
rows = load(); fill(rows); graph_fills(rows); show(rows)
db = create(); count(db, show(insert(db).name))
publish(write('a'))
CFG['env'] = 'test'; env()
"""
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
    def run(body=None):
        name = f"flow_{int(dynamic)}"
        if body:
            write_project(tmp_path, declare(name, body, dynamic))
            deployed = ground.cli("deploy", str(tmp_path))
            assert deployed.returncode == 0, deployed.stderr
        ended = client.wait(client.start(name), timeout=120)
        assert ended.state == "SUCCEEDED", ended.failure
        return ended

    return run


@both_kinds
def test_each_loss_is_a_warning(run):
    found = [each.text for each in run(LOSSES).warnings]
    expected = [ROWS, "sub-run has warnings", "the file w.db", "path is absolute", SHARED]
    assert [sum(part in text for text in found) for part in expected] == [1] * len(found), found


@pytest.mark.parametrize("dynamic", [False])
def test_a_command_warns_only_if_the_original_is_used(run):
    body = (
        "used, unused = write_into('a'), write_into.options(name='other')('b')\n"
        "shell('touch {{ tasks.write_into.output }}/new', name='lost')\n"
        "shell('touch {{ tasks.other.output }}/new', name='private')\n"
        "show(used)"
    )
    (warning,) = run(body).warnings
    assert warning.task == "lost"
    assert "changed its copy of out/new, but `show` uses the original" in warning.text


@pytest.mark.rotates("dynamic")
@both_kinds
def test_equal_paths_stay_equal(run, client, dynamic):
    ended = run(PATHS)
    assert client.result(ended, "show.0" if dynamic else "show") == "[['b', 'c'], [0, 1, 2], True]"
    assert not ended.warnings


@pytest.mark.rotates("dynamic")
@both_kinds
def test_a_cached_task_warns_once_its_argument_is_used_later(run):
    assert not run("rows = load(); fill_once(rows); show(1)").warnings
    for body in ("rows = load(); fill_once(rows); show(rows)", None):
        assert [ROWS in each.text for each in run(body).warnings] == [True]
