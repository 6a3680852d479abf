"""airflow.yaml, and the packages and variables that it gives to tasks."""

import pytest

from grampus.domain.airflow.facts import IMPORTS_VARIABLE, VERSION_VARIABLE
from grampus.domain.airflow.tables import DEFAULT_REQUIREMENT
from grampus.errors import InvalidInput
from grampus.sdk.deploying.airflow.file import (
    AirflowFile,
    environment_of,
    read_airflow_file,
    requirements_of,
)
from tests.checkouts import write_files


def read(root, text):
    (root / "airflow.yaml").write_text(f"airflow: 3\n{text}")
    return read_airflow_file(root)


def test_defaults_single_values_and_variables_as_written(tmp_path):
    assert read(tmp_path, "prefix:") == AirflowFile(3)
    (tmp_path / "dags").mkdir()
    assert read(tmp_path, "exclude: data/\nenv: {V: 1.10}") == AirflowFile(
        3, dags="dags", exclude=("data/",), env={"V": "1.10"}
    )


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("dags: ..", "must be below"),
        ("paths: [., /]", "must be below"),
        ("paths: gone", "is not a folder"),
        ("accept: [{late_strat: [a]}]", "unknown difference"),
        ("project: a b", "has to be a name"),
        ("python: /bin/python\nrequires: []", "can't be combined"),
        ("groups: [a]", "has to be a group"),
        ("dag: .", "unknown field"),
    ],
)
def test_mistakes_are_refused(tmp_path, text, problem):
    with pytest.raises(InvalidInput, match=problem):
        read(tmp_path, text)


def test_accepted_differences_add_up():
    file = AirflowFile(3, accept=("x", {"x": ["a"], "y": ["a"]}, {"y": ["b"]}))
    assert file.accepted == {"x": None, "y": ["a", "b"]}


@pytest.mark.parametrize(
    ("line", "gets_default"),
    [
        ("numpy==2.0", True),
        ("apache-airflow-providers-http==2.0", True),
        ("apache-airflow>=2", True),
        ("apache-airflow; python_version < '4'", True),
        ("apache-airflow>=3.1,<4", True),
        ("apache-airflow~=3.1", True),
        ("apache-airflow==3.1.0", False),
        ("apache-airflow<3.2", False),
    ],
)
def test_airflow_is_added_unless_its_version_is_chosen(tmp_path, line, gets_default):
    lines = requirements_of(AirflowFile(3, requires=(line,)), tmp_path, [])
    assert (DEFAULT_REQUIREMENT in lines) == gets_default


@pytest.mark.parametrize("version", ["==2.10.5", "[http]~=2.9", "<3", "<3.0.0", "<=2.11"])
def test_an_old_airflow_is_refused(tmp_path, version):
    with pytest.raises(InvalidInput, match="library of Airflow 3"):
        requirements_of(AirflowFile(2, requires=(f"apache-airflow{version}",)), tmp_path, [])


def test_the_requirements_file_counts_only_without_other_settings(tmp_path):
    (tmp_path / "requirements.txt").write_text("numpy")
    assert set(requirements_of(AirflowFile(3), tmp_path, [])) == {"numpy", DEFAULT_REQUIREMENT}
    assert requirements_of(AirflowFile(3, requires=()), tmp_path, []) == (DEFAULT_REQUIREMENT,)
    assert requirements_of(AirflowFile(3, python="/bin/python"), tmp_path, []) == ()


@pytest.mark.parametrize(("version", "catchup"), [(2, "True"), (3, None)])
def test_the_variables_of_tasks(tmp_path, version, catchup):
    files = {"a.py": "import airflow.b\nfrom airflow.a import x", "b.txt": "import airflow.c"}
    write_files(tmp_path, files)
    syntax = "AIRFLOW__CORE__DAG_IGNORE_FILE_SYNTAX"
    file = AirflowFile(version, env={syntax: "glob", VERSION_VARIABLE: "1"})
    env = environment_of(file, tmp_path.iterdir())
    names = syntax, VERSION_VARIABLE, IMPORTS_VARIABLE, "AIRFLOW__SCHEDULER__CATCHUP_BY_DEFAULT"
    assert list(map(env.get, names)) == ["glob", str(version), "airflow.a airflow.b", catchup]
