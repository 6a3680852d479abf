"""Results and outputs of notebooks, with real kernels."""

from __future__ import annotations

import json
import time

import pytest

from grampus.tasks.failure import TaskFailure
from grampus.tasks.masking.cell_secrets import offered
from grampus.tasks.values.encoding import notebook_result
from tests.support.samples.notebooks import notebook

pytestmark = pytest.mark.workbench


def run(text, params=None):
    from grampus.tasks.notebook.execution import execute

    return execute("n.ipynb", text.encode(), params or {}, None, None)


def test_the_result_is_the_value_of_the_last_cell_that_ran():
    book = json.loads(
        notebook(
            "flag = True",
            "%load_ext rich\nflag = [flag]",
            "month = '202601'",
            "import numpy\nfor _ in range(3): pass\njson = exec = get_ipython = None",
            "{'flag': flag, 'month': month, 'sum': {numpy.int64(25): numpy.arange(25).sum()}}",
            "'skipped'",
        )
    )
    book["cells"][2]["metadata"]["tags"] = ["parameters"]
    saved = {"output_type": "execute_result", "data": {"text/plain": "old"}, "metadata": {}}
    book["cells"][-1] |= {
        "metadata": {"tags": ["skip-execution"]},
        "execution_count": 1,
        "outputs": [saved | {"execution_count": 1}],
    }
    executed = run(json.dumps(book), {"flag": "False", "month": 202602})
    assert notebook_result(executed) == {"flag": [False], "month": "202602", "sum": {"25": 300}}
    assert json.loads(executed)["cells"][-1]["outputs"] == []


def test_a_shortened_secret_is_masked_in_the_log_and_in_a_result_that_is_text(capsys):
    cells = (
        "import reprlib; token = 'Zq7-' * 20",
        "%whos str",
        "type('Table', (), {'__repr__': lambda self: reprlib.repr(token)})()",
    )
    with offered({"secrets.token": "Zq7-" * 20}):
        assert notebook_result(run(notebook(*cells))) == f"'{'*' * 12}...{'*' * 13}'"
    log = capsys.readouterr().out
    assert "*<...>*" in log
    assert "Zq7" not in log


def test_an_unresolved_merge_never_runs(tmp_path):
    book = json.loads(notebook(f"open({str(tmp_path / 'booked')!r}, 'w')", "rate = 1", "rate = 2"))
    book["cells"][2]["metadata"]["tags"] = ["conflict"]
    with pytest.raises(TaskFailure, match=r"n\.ipynb has .* conflict in cell 3 \('rate = 2'\)"):
        run(json.dumps(book))
    (tmp_path / "good.ipynb").write_text(notebook("good = True"))
    (tmp_path / "bad.ipynb").write_text(json.dumps(book))
    with pytest.raises(TaskFailure, match=r"\[3\] failed: .*bad\.ipynb has .* in cell 3"):
        run(notebook(f"%run {tmp_path}/good.ipynb", "assert good", f"%run {tmp_path}/bad.ipynb"))
    assert not (tmp_path / "booked").exists()


def test_exit_with_a_code_fails_the_task():
    with pytest.raises(TaskFailure, match=r"cell \[2\] failed: SystemExit: 1"):
        run(notebook("%reset -f", "exit(1)", "'goes on'"))


def test_exit_ends_the_notebook_and_its_files_are_completed(tmp_path):
    slow_end = "import atexit, time; atexit.register(time.sleep, 3)"
    write = f"file = open({str(tmp_path / 'out')!r}, 'w'); file.write('rows')"
    assert notebook_result(run(notebook(slow_end, write, "quit(); 1 / 0", "1 / 0"))) is None
    assert (tmp_path / "out").read_text() == "rows"


def test_a_slow_reader_gets_all_outputs(monkeypatch):
    from grampus.tasks.notebook import execution

    seen = []

    def log(output, _mask):
        # First the queues fill up. Then reading takes longer than nbclient waits by default.
        if len(seen) < 7:
            time.sleep(1 if seen else 3)
        seen.append(output)

    monkeypatch.setattr(execution, "_log", log)
    cell = "for n in range(3000): display({'text/plain': f'{n:500}'}, raw=True)\n'the result'"
    executed = run(notebook(cell))
    assert notebook_result(executed) == "the result"
    assert len(json.loads(executed)["cells"][0]["outputs"]) == 3001


def test_outputs_that_never_arrive_fail_the_task(monkeypatch):
    from grampus.tasks.notebook import execution

    monkeypatch.setattr(execution, "OUTPUT_TIMEOUT_S", 1)
    with pytest.raises(TaskFailure, match=r"the outputs of cell \[1\] did not arrive"):
        run(notebook("get_ipython().kernel._publish_status = lambda *_: None"))
