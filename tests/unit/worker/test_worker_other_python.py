"""Which Python a list of requirements gets, and how a model keeps it."""

import pytest

from grampus.domain.definition.requirements import canonical_lines
from grampus.domain.task_setup import describe_task
from grampus.sdk.models.prepare import prepare
from grampus.system import python_request
from grampus.worker.staging.environments.installed_packages import used_versions
from grampus.worker.staging.environments.other_python import other_pythons


@pytest.fixture(autouse=True)
def worker_has_3_11(monkeypatch):
    monkeypatch.setattr(python_request, "THIS_PYTHON", "3.11.4")


@pytest.mark.parametrize(
    ("lines", "required", "pinned", "expected"),
    [
        (["./uv.lock"], ">=3.11", "3.13", []),
        (["./uv.lock"], ">=3.12", "", [">=3.12"]),
        (["./uv.lock"], ">=3.12", "3.13.1", [">=3.12,==3.13.*", ">=3.12"]),
        (["./."], ">=3.11.5", "my-venv", [">=3.11.5"]),
        (["./uv.lock", "python==3.12"], ">=3.11", "3.13", ["==3.12.*"]),
        (["./uv.lock", "python==3.11"], ">=3.12", "3.13", []),
        (["python == 3.11.9"], "", "", ["==3.11.9"]),
        (["python>=3.9", "--constraint python==3.13"], "", "", []),
        (["python>=3.12", "--constraint python==3.13"], "", "", [">=3.12,==3.13.*", ">=3.12"]),
        (["python-dateutil==3.13", "python"], ">=3.12", "3.13", []),
    ],
)
def test_an_option_comes_first_then_the_worker_then_the_pin(
    tmp_path, lines, required, pinned, expected
):
    (tmp_path / "pyproject.toml").write_text(f'[project]\nrequires-python = "{required}"')
    (tmp_path / ".python-version").write_text(pinned)
    assert other_pythons(canonical_lines(lines), tmp_path) == expected


def test_the_workers_packages_only_count_if_its_python_fits():
    assert used_versions(["--constraint python==3.13", "python>=3.9"], lambda name: None) == {}
    assert used_versions(["python==3.13"], lambda name: None) is None


def test_a_task_has_the_python_that_any_worker_has_pinned():
    own, other = {"whale": ("1", "")}, {"python": ("3.13", ""), "whale": ("1", "")}
    assert describe_task("t", None, [own]).requires == ("whale==1",)
    for resolutions in ([other], [own, other], [other, own]):
        assert describe_task("t", None, resolutions).requires == ("python==3.13", "whale==1")


@pytest.mark.parametrize(
    ("variable", "given", "expected"),
    [
        ("", ["whale"], "whale"),
        ("3.13", ["whale"], "numpy pyarrow python==3.13 whale"),
        ("3.13", ["numpy==1.26", "python==3.12"], "numpy==1.26 pyarrow<26 python==3.12"),
    ],
)
def test_a_model_keeps_the_python_of_the_task_that_adds_it(
    tmp_path, monkeypatch, variable, given, expected
):
    monkeypatch.setenv("GRAMPUS_PYTHON", variable)
    (tmp_path / "heard.py").write_text("def hear(X): return X")
    model = prepare("heard.py:hear", requires=given, folder=tmp_path)
    assert list(model.requires) == expected.split()
