"""A wait for a file, a folder or a pattern ends when the content is there and at rest."""

from __future__ import annotations

import json
import os
import subprocess

import pytest

from grampus.tasks.kinds import file_look
from grampus.tasks.kinds.wait import argv, path_in


class Looker:
    def __init__(self, path):
        self.path, self.seen = str(path), ""

    def __call__(self):
        """Returns the output, or the name of the exception."""
        exception, self.seen, output = file_look.look(self.path, self.seen)
        assert not exception.endswith(("Yet", "Grows")) or path_in(self.seen) == self.path
        return exception or output


def write(path, text="1"):
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        file.write(text)
    return str(path)


def test_a_folder_counts_when_it_has_files_and_none_of_them_changes(tmp_path):
    look = Looker(tmp_path / "table")
    assert look() == "NotYet"
    write(tmp_path / "table/.gitkeep")
    (tmp_path / "table/day=1").mkdir()
    assert (look(), look()) == ("NotYet", "NotYet")
    assert look.seen.endswith("the folder has no files yet")
    for name in ("day=1/part-0", "day=1/part-0", "day=2/part-0", ".part-1.tmp", ".part-1.tmp"):
        write(tmp_path / "table" / name)
        assert look() == "StillGrows"
    assert "has 6 bytes in 4 files" in look.seen
    assert look() == look.path


def test_a_file_that_is_filled_after_its_size_was_set_still_grows(tmp_path):
    look = Looker(write(tmp_path / "a.csv"))
    assert look() == "StillGrows"
    os.utime(look.path, (1, 1))
    assert (look(), look()) == ("StillGrows", look.path)


@pytest.mark.parametrize(
    ("pattern", "names"),
    [
        ("orders_*.csv", ["orders_1.csv", "orders_2.csv"]),
        ("orders_[2-9].csv", ["orders_2.csv"]),
        ("**/*_?.csv", ["[eu]/orders_3.csv", "orders_1.csv", "orders_2.csv"]),
        ("[eu]/*.csv", ["[eu]/orders_3.csv"]),
        ("d*", ["day"]),
    ],
)
def test_a_pattern_gives_its_matches(tmp_path, pattern, names):
    look = Looker(tmp_path / pattern)
    assert (look(), look.seen) == ("NotYet", f"no {look.path}")
    for name in ("orders_2.csv", "orders_1.csv", ".orders_4.csv", "[eu]/orders_3.csv", "day/a"):
        write(tmp_path / name)
    assert (look(), look()) == ("StillGrows", [str(tmp_path / name) for name in names])


def test_a_pattern_waits_while_more_files_arrive(tmp_path):
    look = Looker(tmp_path / "*.csv")
    for name in "abc":
        write(tmp_path / f"{name}.csv", "")
        assert look() == "StillGrows"
    assert len(look()) == 3


def test_a_file_with_brackets_in_its_name_is_no_pattern(tmp_path):
    look = Looker(write(tmp_path / "report[1].csv"))
    write(tmp_path / "report1.csv")
    assert (look(), look()) == ("StillGrows", look.path)


def test_links_in_a_folder_neither_loop_nor_block(tmp_path):
    write(tmp_path / "a")
    (tmp_path / "loop").symlink_to(tmp_path)
    (tmp_path / "broken").symlink_to("nowhere")
    look = Looker(tmp_path)
    assert (look(), look()) == ("StillGrows", look.path)


def test_too_many_files_are_a_failure_with_advice(tmp_path, monkeypatch):
    monkeypatch.setattr(file_look, "MAX_FILES", 2)
    for name in "abc":
        write(tmp_path / name)
    assert Looker(tmp_path)() == Looker(tmp_path / "*")() == "TooManyFiles"


def test_the_program_writes_the_matches(tmp_path):
    found, output = write(tmp_path / "in/é.csv"), tmp_path / "output"
    look = Looker(tmp_path / "in/*.csv")
    look()
    subprocess.run(argv(look.path, look.seen), env={"GRAMPUS_OUTPUT": output}, check=True)
    assert json.loads(output.read_text().partition("\n")[2]) == [found]


def test_a_match_that_no_output_can_hold_fails_with_its_name(tmp_path):
    write(tmp_path / "in" / os.fsdecode(b"caf\xe9.csv"))
    folder, look = Looker(tmp_path / "in"), Looker(tmp_path / "in/*.csv")
    assert (folder(), folder(), look()) == ("StillGrows", folder.path, "StillGrows")
    output = tmp_path / "output"
    done = subprocess.run(argv(look.path, look.seen), env={"GRAMPUS_OUTPUT": output})
    error = json.loads(output.read_text().partition("\n")[2])["error"]
    assert (done.returncode, r"caf\udce9.csv is not valid UTF-8" in error) == (1, True)


def test_a_pattern_with_braces_says_why_it_finds_nothing(tmp_path):
    write(tmp_path / "a.csv")
    look = Looker(tmp_path / "*.{csv,tsv}")
    assert (look(), "braces are not expanded" in look.seen) == ("NotYet", True)
