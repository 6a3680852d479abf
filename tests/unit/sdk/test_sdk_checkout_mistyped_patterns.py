"""A mistyped `exclude` sends nothing, and both ways out that the error offers work."""

import json
import re

import pytest

from grampus.cli.submit.sent_files import select
from grampus.errors import InvalidInput, UsageError
from grampus.sdk.deploying.reading import open_project

FILES = {"data/raw.csv", "drafts/a.txt", "my notes.md", "Smith, J.pdf", "v12/flow.py"}
FILES |= {"#draft#", "pay[1].xlsx"}
RAW, DRAFT = "data/raw.csv", "drafts/a.txt"


@pytest.fixture
def root(tmp_path):
    for name in FILES:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    return tmp_path


def excluded(root, patterns):
    return FILES - set(select(root, [], patterns).sizes)


MISTYPED = {
    (RAW, DRAFT): [
        "data, drafts", "data;drafts", "data drafts", "data|drafts", "[data, drafts]",
        "*.{csv,txt}", "{data,drafts}/*.{csv, txt}", "data - drafts",
    ],
    (RAW,): [
        "data\\raw.csv", "data\\*.csv", ".\\data\\", "data//raw.csv", "ROOT/data", "'*.csv'",
        " data", "Data", "DATA/RAW.CSV", "*.cvs", "dtaa/raw.csv", ".csv", "data/raw.csv/",
        ".*\\.csv", "\\.csv$", "^data/", "data/.", "NAME/data", "NAME/data/*.csv",
    ],
    ("#draft#",): ["#*#"],
    ("pay[1].xlsx",): ["pay[1].xlsx"],
    (): ["logs, tmp", "logs\\today"],
}  # fmt: skip


@pytest.mark.parametrize(
    ("pattern", "meant"), [(each, meant) for meant, some in MISTYPED.items() for each in some]
)
def test_the_correction_excludes_what_was_meant(root, pattern, meant):
    with pytest.raises(UsageError, match="looks mistyped") as raised:
        excluded(root, [pattern.replace("ROOT", str(root)).replace("NAME", root.name)])
    _, *corrected = re.findall(r'"(.*?)"', str(raised.value).partition(". To keep")[0])
    assert excluded(root, corrected) == set(meant)


@pytest.mark.parametrize("pattern", ["Data", "Jones, A.pdf"])
def test_a_pattern_can_be_confirmed(root, pattern):
    with pytest.raises(UsageError) as raised:
        excluded(root, [pattern])
    assert excluded(root, re.findall(r'"(.*?)"', str(raised.value))[-1:]) == set()


@pytest.mark.parametrize(
    "patterns",
    [
        ["logs", "*.parquet", "/build/", "dbt/target", ".venv", "date", "v21", "old files", "\\#x"],
        ["my notes.md", "Smith, J.pdf", "./data"],
        ["data", "Data", "data/raw.csv", "*.CSV"],
    ],
)
def test_patterns_that_match_or_merely_match_nothing_are_fine(root, patterns):
    assert "v12/flow.py" not in excluded(root, patterns)


def test_files_that_git_ignores_make_no_pattern_suspicious(root):
    (root / ".gitignore").write_text("data/\n")
    assert excluded(root, ["*.CSV"]) == {RAW}


@pytest.mark.parametrize(
    ("file", "head"),
    [("grampus.yaml", "project: p\nformat: 3\nworkflows: [.]"), ("airflow.yaml", "airflow: 3")],
)
def test_project_files_are_checked(root, file, head):
    (root / file).write_text(f"{head}\nexclude: data, drafts\n")
    with pytest.raises(InvalidInput, match=rf"{file}:\d: .*looks mistyped"):
        open_project(root)
    (root / file).write_text(f"{head}\nexclude: {json.dumps(['data', 'drafts'])}\n")
    assert open_project(root).is_excluded(root / RAW)


def test_an_airflow_file_needs_its_version(root):
    (root / "airflow.yaml").write_text("exclude: [data]\n")
    with pytest.raises(UsageError, match="needs the line `airflow: 2`"):
        open_project(root)
