"""What follows when the files of a task name its tick or MLflow's address."""

import json

import pytest

from grampus.domain.flow.used_ticks import use_in_definition
from grampus.domain.named_variables import chooses_mlflow
from grampus.domain.schedules.tick_use import Grain, TickUse
from grampus.sdk.loading.load import load

WINDOW = TickUse(Grain.EXACT, has_window=True)
READS = "echo $GRAMPUS_TICK_START"
IN_PYTHON = "import os\ndef run():\n    return os.environ['GRAMPUS_TICK_START']\n"
URI = "MLFLOW_TRACKING_URI"


def published(folder, task, files):
    task = {"shell": task} if isinstance(task, str) else task
    flow = {"workflow": "w", "include": list(files), "tasks": {"t": task}}
    for name, text in {**files, "w.yaml": json.dumps(flow)}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return load(folder / "w.yaml")[0].workflow


@pytest.mark.parametrize(
    ("task", "files"),
    [
        ("sh load.sh", {"load.sh": READS}),
        ("cd jobs && ./load.sh", {"jobs/load.sh": READS}),
        ("sh a.sh", {"a.sh": '. "$(dirname $0)/lib/b.sh"', "lib/b.sh": READS}),
        ("python a.py", {"a.py": "from etl.window import run", "etl/window.py": IN_PYTHON}),
        ("python -m etl", {"etl/__main__.py": IN_PYTHON}),
        ("make load", {"Makefile": f"load:\n\t{READS}"}),
        ("dbt run", {"models/a.sql": "select {{ env_var('GRAMPUS_TICK_START') }}"}),
        ("for f in jobs/*.sh; do sh $f; done", {"jobs/a.sh": READS}),
        ("python a.py", {"a.py": "os.environ[f'GRAMPUS_TICK_{end}']"}),
        ({"python": "etl:run"}, {"etl.py": IN_PYTHON}),
    ],
)
def test_a_script_that_reads_its_window_makes_the_workflow_dated(tmp_path, task, files):
    assert use_in_definition(published(tmp_path, task, files)) == WINDOW


@pytest.mark.parametrize(
    "files",
    [
        {"a/poll.sh": "true", "a/load.sh": READS},
        {"a/poll.sh": "true", "b/poll.sh": READS},
        {"a/poll.sh": "cat README.md", "README.md": READS},
        {"a/poll.sh": f"# {READS}\necho $GRAMPUS_TICK_TZ"},
    ],
)
def test_other_files_and_comments_leave_it_undated(tmp_path, files):
    assert not use_in_definition(published(tmp_path, "sh a/poll.sh", files)).is_dated


@pytest.mark.parametrize(
    ("chooses", "command", "files"),
    [
        (True, "python a.py", {"a.py": "load_dotenv()", ".env": f"{URI}=http://own"}),
        (True, "python a.py", {"a.py": f"os.environ.setdefault('{URI}', own)"}),
        (True, "python a.py", {"a.py": "import b", "b.py": f"uri = os.getenv('{URI}', own)"}),
        (True, "python a.py", {"a.py": f"uri = os.getenv('{URI}') or own"}),
        (True, "python a.py", {"a.py": f"uri = os.getenv('{URI}')\nif not uri: uri = 'http://o'"}),
        (True, "sh a.sh", {"a.sh": f'[ -z "${URI}" ] && . /etc/mlflow'}),
        (True, f"export {URI}=${{{URI}:-own}}; train", {}),
        (False, "python a.py", {"a.py": f"set_tracking_uri(os.environ['{URI}'])"}),
        (False, "python a.py", {"a.py": f"set_tracking_uri(os.getenv('{URI}'))"}),
        (False, "python a.py", {"a.py": f"other = {{'{URI}': 'http://own'}}"}),
        (False, "python a.py", {"a.py": "", ".env": f"# {URI}=http://own"}),
        (False, "python a.py", {"a.py": "", ".env.example": f"{URI}=http://own"}),
        (False, "python a.py", {"a.py": "", "compose.yaml": f"{URI}: http://own"}),
        (False, f"echo ${URI}", {}),
        (False, f"echo ${{{URI}:?missing}} ${{{URI}%/}} ${{{URI}#*//}} ${{{URI}:-}}", {}),
        (False, "python a.py", {"a.py": f"assert '{URI}' in os.environ"}),
        (True, "sh a.sh", {"a.sh": f'[ -z "${{{URI}:-}}" ] && . /etc/mlflow'}),
    ],
)
def test_a_program_keeps_the_mlflow_server_that_it_chooses(tmp_path, chooses, command, files):
    assert chooses_mlflow(published(tmp_path, command, files).tasks[0]) == chooses
