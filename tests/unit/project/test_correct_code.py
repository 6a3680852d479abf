"""The checks for frozen values and lost changes refuse no correct program."""

import re
import sys
from pathlib import Path
from types import ModuleType
from unittest.mock import MagicMock

import pytest

import grampus
from grampus.domain.values.later_use import is_global, is_unseen
from grampus.sdk.flow import WorkflowFunction
from grampus.sdk.loading.load import load
from tests.support.differential.running import imported

TOP = Path(__file__).parents[3]
PAGES = [TOP / "README.md", *sorted((TOP / "docs").rglob("*.md"))]
SOURCES = {
    f"{page.relative_to(TOP)}:{number}": block
    for page in PAGES
    if page.name != "python.md" or page.parent.name != "reference"
    for number, block in enumerate(
        re.findall(r"^```python\n(.*?)^```", page.read_text(), re.S | re.M)
    )
} | {str(path.relative_to(TOP)): path.read_text() for path in sorted(TOP.glob("examples/**/*.py"))}
EXAMPLES = {
    name: text
    for name, text in SOURCES.items()
    if re.search(r"^@workflow.*\bdef ", text, re.M | re.S)
}
#: What the checks say. A fragment of the manual has other problems, such as its missing files.
REFUSALS = "runs once, when|share variables|another process|`__file__`|can't be kept|plain JSON"


class Names(dict):
    """A fragment leaves out its imports, and the tasks that the page has shown before."""

    def __missing__(self, name):
        if hasattr(grampus, name):
            return getattr(grampus, name)

        def shown_before(*args, **kwargs): ...

        return grampus.task(shown_before)


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_is_not_refused(name, tmp_path, monkeypatch):
    text = EXAMPLES[name]
    for library in re.findall(r"^(?:from|import) ((?!grampus|__)[\w.]+)", text, re.M):
        if library.partition(".")[0] not in {*sys.stdlib_module_names, "pydantic"}:
            monkeypatch.setitem(sys.modules, library.partition(".")[0], MagicMock())
            monkeypatch.setitem(sys.modules, library, MagicMock())
    (path := tmp_path / "example.py").write_text(text)
    monkeypatch.setitem(sys.modules, "example", module := ModuleType("example"))
    monkeypatch.chdir(tmp_path)
    module.__file__ = str(path)
    module.__builtins__ = Names(__builtins__)
    exec(compile(text, str(path), "exec"), vars(module))
    flows = [each for each in vars(module).values() if isinstance(each, WorkflowFunction)]
    assert flows
    for traced in (each.trace() for each in flows):
        assert traced.workflow.tasks
        assert not [each for each in traced.problems if re.search(REFUSALS, each.message)]
        uses = [use for each in traced.workflow.later_uses.values() for use in each]
        # An unseen write is only looked for, and fails nothing unless it happens.
        assert not [use for use in uses if is_global(use) and not is_unseen(use)]


PIPELINE = """
import json, logging, os, random, time
from datetime import datetime
from functools import lru_cache
from pathlib import Path
import numpy as np
import pandas as pd
from grampus import at_publish, task, workflow

ROOT = Path(__file__).resolve().parent
CONFIG = json.loads((ROOT / "config.json").read_text())
STARTED, STATS, logger, _client = datetime.now(), {"rows": 0}, logging.getLogger("pipeline"), None
np.random.seed(CONFIG["seed"])

@at_publish()
def log(text):
    print(f"[{datetime.now():%H:%M:%S}] {text}")

@at_publish()
def set_up_logging():
    os.makedirs(ROOT / "logs", exist_ok=True)
    name = os.path.join(ROOT / "logs", f"{datetime.now().strftime('%F')}.log")
    handler = logging.FileHandler(name, delay=True)
    handler.setFormatter(logging.Formatter("%(message)s"))
    logging.getLogger("unused").addHandler(handler)

def client():
    global _client
    if _client is None:
        _client = {"url": os.getenv("URL", "local")}
    return _client

@lru_cache
def rates():
    return {"EUR": 2}

@task
def extract(rows: int, config: dict):
    client()
    return pd.DataFrame({"amount": [5, 5, *np.random.randint(6, 99, rows)]})

@task
def clean(frame, sample: bool = False):
    frame.drop_duplicates(inplace=True)
    STATS["rows"] += len(frame)
    CONFIG["cleaned"] = True
    return frame.sample(frac=0.5) if sample else frame.reset_index(drop=True)

@task
def scale(values):
    values *= rates()["EUR"]
    return values

@task
def amounts(frame):
    return frame["amount"].to_numpy().copy()

@task
def report(before: int, values, count: int):
    logger.info("%s of %s, since %s", count, before, STARTED)
    return [before, client()["url"], CONFIG["rows"], len(values) == count]

@workflow(dynamic=DYNAMIC)
def pipeline():
    set_up_logging()
    log("starting")
    logger.info("loaded")
    raw = extract(CONFIG["rows"], CONFIG)
    before = len(raw)
    values = amounts(clean(raw))
    result = report(before, scale(values), len(values))
    return result
"""


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("dynamic", [False, True])
def test_a_pipeline_with_everyday_habits_runs(tmp_path, monkeypatch, dynamic):
    (tmp_path / "grampus.yaml").write_text("project: p\nformat: 3\nworkflows: [program.py]\n")
    (tmp_path / "config.json").write_text('{"seed": 1, "rows": 3}')
    (path := tmp_path / "program.py").write_text(PIPELINE.replace("DYNAMIC", str(dynamic)))
    monkeypatch.setattr("numpy.random.seed", lambda seed: None)  # Other tests share the process.
    assert load(path)
    with imported(path) as module:
        outputs = module.pipeline.local().outputs
    assert outputs["pipeline" if dynamic else "report"] == [5, "local", 3, True]
