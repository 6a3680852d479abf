"""`logging` in the process of a task."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from grampus.domain.workflow import Python
from tests.integration.task_bench import Bench

LINE = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3} "
OWN = "{'version': 1, 'disable_existing_loggers': False, 'root': {'handlers': ['h']}, 'handlers': "
OWN += "{'h': {'class': 'logging.StreamHandler'}}}"


@pytest.mark.parametrize(
    ("setup", "expected"),
    [
        ("", f"{LINE}INFO m: rows\n{LINE}WARNING root: late\n"),
        (
            "log.addHandler(logging.NullHandler())",
            f"{LINE}INFO m: rows\n{LINE}WARNING root: late\n",
        ),
        ("logging.basicConfig(level='DEBUG', format='%(message)s')", "more\nrows\nlate\n"),
        ("logging.debug('x'); logging.basicConfig(level='WARNING')", "WARNING:root:late\n"),
        (f"logging.config.dictConfig({OWN})", "rows\nlate\n"),
        (
            "log.hasHandlers() or log.addHandler(logging.StreamHandler())",
            f"rows\n{LINE}WARNING root: late\n",
        ),
    ],
)
def test_info_is_logged_once_and_the_configuration_of_the_user_wins(tmp_path, setup, expected):
    bench = Bench(tmp_path)
    bench.module(
        "m",
        f"import logging.config\nlog = logging.getLogger(__name__)\n{setup}\n"
        "def f():\n    log.debug('more'); log.info('rows'); logging.warning('late')\n",
    )
    assert re.fullmatch(expected, bench.run(Python("m:f")).stderr)


def test_a_task_that_does_not_log_does_not_import_logging(tmp_path):
    bench = Bench(tmp_path)
    bench.module("m", "import sys\ndef f():\n    return 'logging' in sys.modules\n")
    assert bench.run(Python("m:f")).value is False


def test_basic_config_can_be_sent_to_another_process(tmp_path):
    bench = Bench(tmp_path)
    copy = "pickle.loads(pickle.dumps(logging.basicConfig))"
    bench.module("m", f"import logging, pickle\ndef f():\n    return {copy}.__name__\n")
    assert bench.run(Python("m:f")).value == "basicConfig"


PROGRAM = """
import logging
from grampus import task, workflow

@task
def load(): logging.info("rows")
@workflow
def flow(): load()

if __name__ == "__main__":
    flow.local()
    logging.getLogger("caller").info("not shown")
    logging.basicConfig(level="INFO", format="own %(message)s")
    flow.local()
"""


def test_a_local_run_leaves_the_logging_of_its_caller_alone(tmp_path):
    (tmp_path / "main.py").write_text(PROGRAM)
    done = subprocess.run(
        [sys.executable, tmp_path / "main.py"], capture_output=True, text=True, timeout=60
    )
    assert re.fullmatch(f"{LINE}INFO root: rows\nown rows\n", done.stderr)
