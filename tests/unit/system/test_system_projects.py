"""Which project a folder belongs to, which Python it asks for, and which of its files are read."""

import sqlite3

import pytest

from grampus.system import project_root, python_request
from grampus.system.file_reads import recording_reads
from grampus.system.project_root import PROJECT_FILE


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"", True),
        (b"broken: [", True),
        (b"# about\nworkflow: etl", False),
        (b'{"service": "api"}', False),
        ("workflow: etl".encode("utf-16"), False),
        (b"project: shop\ndefaults:\n  service: api", True),
        (b"workflows: [etl]", True),
    ],
)
def test_a_file_that_declares_a_workflow_makes_no_project(tmp_path, content, expected):
    (tmp_path / PROJECT_FILE).write_bytes(content)
    assert project_root.is_project(tmp_path) == expected


def test_the_nearest_project_counts_except_for_jobs(tmp_path):
    (inner := tmp_path / "inner").mkdir()
    for root in (tmp_path, inner):
        (root / PROJECT_FILE).write_text("format: 3")

    def roots():
        return [project_root.project_of(each / "flows") for each in (tmp_path, inner)]

    with project_root.as_job():
        assert roots() == [None, None]
    assert roots() == [tmp_path, inner]


@pytest.mark.parametrize(
    ("text", "patterns"),
    [("a: x", ["x"]), ("a: [x, 010]", ["x", "010"]), ("b: x", []), ("a: [", []), ("- a", [])],
)
def test_the_patterns_of_a_field(tmp_path, text, patterns):
    (tmp_path / PROJECT_FILE).write_text(text)
    assert project_root.listed_in(tmp_path, "a") == patterns


@pytest.mark.parametrize(
    ("text", "unmet"),
    [
        ("3.12.9", ""),
        ("3.1", "3.1"),
        ("\ufeff# pinned\n\n 3.13 \n3.12", "3.13"),
        ("cpython@3.12", ""),
        ("cpython-3.11.4", "cpython-3.11.4"),
        (">=3.13", ">=3.13"),
        ("my-venv", ""),
    ],
)
def test_a_pin_counts_only_to_its_minor_version(tmp_path, monkeypatch, text, unmet):
    monkeypatch.setattr(python_request, "THIS_PYTHON", "3.12.4")
    (tmp_path / ".python-version").write_text(text, encoding="utf-8")
    assert python_request.unmet_pin(tmp_path) == (
        unmet and f".python-version asks for Python {unmet}"
    )


@pytest.mark.parametrize(("wanted", "is_unmet"), [(">=3.12.4", 0), (">=3.12.5", 1), ("any", 0)])
def test_a_requirement_counts_exactly(tmp_path, monkeypatch, wanted, is_unmet):
    monkeypatch.setattr(python_request, "THIS_PYTHON", "3.12.4")
    (tmp_path / "pyproject.toml").write_text(f'[project]\nrequires-python = "{wanted}"')
    expected = f"pyproject.toml requires Python {wanted}" * is_unmet
    assert python_request.unmet_requirement(tmp_path) == expected


def test_only_files_of_the_folder_that_are_first_read_are_recorded(tmp_path):
    for name in ("in/read", "in/written", "in/data.db", "in/later", "inner/read"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    folder = tmp_path / "in"
    with recording_reads(folder) as found:
        (folder / "read").read_text()
        (folder / "read").write_text("x")
        (folder / "written").write_text("x")
        (folder / "written").read_text()
        (tmp_path / "inner/read").read_text()
        sqlite3.connect(folder / "data.db").close()
        sqlite3.connect(folder / "new.db").close()
    (folder / "later").read_text()
    assert found == [folder / "read", folder / "data.db"]
