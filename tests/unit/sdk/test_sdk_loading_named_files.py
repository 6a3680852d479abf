"""Tests that the bundle contains the files that a workflow names, with any quoting of the shell."""

from __future__ import annotations

import io
import json
import zipfile
from pathlib import Path

import pytest

from grampus.errors import InvalidInput
from grampus.sdk.loading.bundle import BUNDLE_LIMIT
from grampus.sdk.loading.load import Loaded, load

FILES = ["steps/my step.sh", "steps/größe.sh", "steps/it's.sh", "data/a.csv", "data/b 2.csv"]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for name in [*FILES, ".hidden/x.csv"]:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("true\n")
    return tmp_path


def read(folder: Path, params: object = None, **task: object) -> Loaded:
    text = json.dumps({"workflow": "w", "params": params or {}, "tasks": {"a": task}})
    (folder / "f.yaml").write_text(text)
    (loaded,) = load(folder / "f.yaml")
    return loaded


def names(loaded: Loaded) -> list[str]:
    if loaded.bundle is None:
        return []
    return zipfile.ZipFile(io.BytesIO(loaded.bundle)).namelist()


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("sh 'steps/my step.sh'", ["steps/my step.sh"]),
        ('sh "steps/my step.sh" && true', ["steps/my step.sh"]),
        (r"sh steps/my\ step.sh;", ["steps/my step.sh"]),
        ("sh steps/my' 'step.sh", ["steps/my step.sh"]),
        ("sh -c \"sh 'steps/my step.sh'\"", ["steps/my step.sh"]),
        ("sh steps/größe.sh", ["steps/größe.sh"]),
        ('sh "steps/it\'s.sh"', ["steps/it's.sh"]),
        (r"sh steps/it\'s.sh", ["steps/it's.sh"]),
        ("load --in='data/b 2.csv' >out", ["data/b 2.csv"]),
        ("cat $folder/a.csv '/etc/passwd' '../x y'", []),
    ],
)
def test_words_of_a_command_are_what_the_shell_makes_of_them(
    folder: Path, command: str, expected: list[str]
) -> None:
    assert names(read(folder, shell=command)) == expected


@pytest.mark.parametrize(
    ("default", "command"),
    [
        ("data/a.csv", "cp {{ params.x }} /tmp"),
        ("a", "cp data/{{ params.x }}.csv /tmp"),
        ("data/a.csv", 'cp "{{ params.x | trim }}" /tmp'),
        ("data", "cp {{params.x}}/a.csv /tmp"),
        (["data/a.csv"], "cat {% for file in params.x %}{{ file }} {% endfor %}"),
    ],
)
def test_what_the_default_of_a_param_names_travels(
    folder: Path, default: object, command: str
) -> None:
    assert names(read(folder, {"x": default}, shell=command)) == ["data/a.csv"]
    assert names(read(folder, {"x": default}, shell="true")) == []


def test_paths_in_variables_and_arguments_travel(folder: Path) -> None:
    assert names(read(folder, shell="cat $X", env={"X": "data/b 2.csv"})) == ["data/b 2.csv"]
    call = {"call": "json:loads", "args": {"s": ["data/a.csv", "data", "{{ params.x }}"]}}
    loaded = read(folder, {"x": "data/b 2.csv"}, python=call)
    assert names(loaded) == ["data/a.csv", "data/b 2.csv"]
    with pytest.raises(InvalidInput, match=r"names \.hidden/x"):
        read(folder, shell="cat $X", env={"X": ".hidden/x.csv"})


def test_what_is_too_large_is_refused(folder: Path) -> None:
    with (folder / "data/genome.fa").open("wb") as file:
        file.truncate(BUNDLE_LIMIT + 1)
    with pytest.raises(InvalidInput, match="fa is not sent to workers: a bundle has at most 16"):
        read(folder, {"x": "data/genome.fa"}, shell="cp {{ params.x }} /tmp; cat data/a.csv")


def test_what_has_to_be_there_comes_first(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Files that are only likely to be needed never make a bundle too large."""
    library = folder.parent / "library"
    for path in (folder / "likely.bin", folder / "needed.bin", library / "lib/rows.bin"):
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            file.truncate(BUNDLE_LIMIT - 1000)
    (library / "lib/__init__.py").write_text("")
    monkeypatch.syspath_prepend(str(library))
    (folder / "tool.py").write_text("import lib")
    command = "python tool.py; cat $X needed.bin"
    loaded = read(folder, shell=command, env={"X": "likely.bin"}, scratch=["likely.bin"])
    assert names(loaded) == ["needed.bin", "tool.py"]
    found = [note.message.partition(":")[0] for note in loaded.notes]
    (folder / "needed.bin").unlink()
    (whole,) = load(folder)
    assert "likely.bin" in names(whole)
    assert [note.message.partition(":")[0] for note in whole.notes] == found[:1]
    assert found == ["the package `lib` is not sent to workers"]


@pytest.mark.parametrize(
    ("name", "data", "expected"),
    [
        ("load.sh", b"cd data\r\nrm -r old\r\n", "load.sh has Windows line endings"),
        ("load", b"#!/usr/bin/env bash\r\ntrue\r\n", "load has Windows line endings"),
        ("load.sh", b"cd data\rrm -r old", "load.sh has Windows line endings"),
        ("load.sh", b"\xef\xbb\xbf#!/bin/sh\ntrue\n", "load.sh begins with a byte-order mark"),
        ("load.sh", "true\n".encode("utf-16"), "load.sh is UTF-16"),
    ],
)
def test_a_script_that_shells_misread_is_refused(
    folder: Path, name: str, data: bytes, expected: str
) -> None:
    (folder / name).write_bytes(data)
    (folder / "f.yaml").write_text(f"workflow: w\ntasks:\n  a: {{shell: 'sh ./{name} x'}}\n")
    for path in (folder / "f.yaml", folder):
        with pytest.raises(InvalidInput) as refused:
            load(path)
        (problem,) = refused.value.problems
        assert f"f.yaml:3: tasks.a.shell: ./{expected}" in str(problem)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("ls\u00a0-l", "U+00A0 (no-break space): type a space in its place"),
        ("git commit -m “done”", "U+201C (left double quotation mark): type"),
        ("ls \u2013l", "U+2013 (en dash): type - in its place"),
        ("echo it\u2019s \u2013 fine # “so”", None),
        ("echo 'a\u00a0b' \"“x”\" a\u2013b größe", None),
        ("cat <<END\n“x”\nEND", None),
    ],
)
def test_a_command_from_a_web_page_gets_a_note(
    folder: Path, command: str, expected: str | None
) -> None:
    found = [note.message for note in read(folder, shell=command).notes]
    assert len(found) == (expected is not None)
    assert not found or expected in found[0]


@pytest.mark.parametrize(
    ("command", "awaited"),
    [
        ("\n    cat > conf <<EOF\n    a=1\n    EOF\n    ./run conf\n    ", "EOF"),
        ("cat <<'END' | sort\nb\nEND \necho next", "END"),
        ("cat <<-END\n\tx\n\tEND\necho {{ params.x }}", None),
        ("cat <<A <<B\n1\nA\n2\nB", None),
        ("cat <<< EOF; echo '<<EOF' $((1 << 2)) # <<EOF", None),
        ("#!/bin/bash\n((x = 1 << 3))\necho $x", None),
    ],
)
def test_a_here_document_without_an_end_gets_a_note(
    folder: Path, command: str, awaited: str | None
) -> None:
    found = [note.message for note in read(folder, {"x": 1}, shell=command).notes]
    assert len(found) == (awaited is not None)
    assert not found or f"`{awaited}` after its last line" in found[0]


def test_a_script_that_is_run_by_itself_needs_its_interpreter(folder: Path) -> None:
    (folder / "tool.py").write_bytes(b"#!/usr/bin/env python3\r\nprint()\r\n")
    assert names(read(folder, shell="python ./tool.py && python tool.py")) == ["tool.py"]
    with pytest.raises(
        InvalidInput, match="a Windows line ending after the name of its interpreter"
    ):
        read(folder, shell="cd . && ./tool.py x")


def test_other_files_may_have_any_line_ends(folder: Path) -> None:
    (folder / "data/a.csv").write_bytes(b"a;b\r\n1;2\r\n")
    (folder / "load.sh").write_bytes(b"printf 'done\r'\n")
    assert names(read(folder, shell="sh load.sh data/a.csv")) == ["data/a.csv", "load.sh"]
