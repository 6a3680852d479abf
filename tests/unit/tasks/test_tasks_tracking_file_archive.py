"""Which files of an attempt are kept, and what is said about the others."""

import io
import os
import zipfile

import pytest

from grampus.domain.training.outcome import MAX_LEFT_OUT
from grampus.tasks.masking.masks import Masks
from grampus.tasks.tracking import file_archive
from grampus.tasks.tracking.file_archive import Source, describe, pack
from grampus.worker.staging.bundles import check

NAMES = ["a.txt", "b[1].txt", ".env", "plots/x.png", "plots/deep/y.png", "plots/.hidden"]


@pytest.fixture
def folder(tmp_path):
    for name in NAMES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    return tmp_path


def packed(folder, *patterns, masks=None):
    target = io.BytesIO()
    kept, left_out, *_ = pack([Source(str(folder), patterns)], target, masks)
    names = sorted(member.filename for member in check(zipfile.ZipFile(target)))
    assert len(kept) == len(names)
    return names, describe(left_out)


@pytest.mark.parametrize(
    ("pattern", "names"),
    [
        ("./a.txt", ["a.txt"]),
        ("b[1].txt", ["b[1].txt"]),
        ("*.txt", ["a.txt", "b[1].txt"]),
        (".env", [".env"]),
        ("plots/", ["plots/.hidden", "plots/deep/y.png", "plots/x.png"]),
        ("plots/*.png", ["plots/x.png"]),
        ("**/*.png", ["plots/deep/y.png", "plots/x.png"]),
        (".", ["a.txt", "b[1].txt", "plots/deep/y.png", "plots/x.png"]),
    ],
)
def test_patterns(folder, pattern, names):
    assert packed(folder, pattern, pattern) == (names, "")


def test_what_is_left_out_is_named(folder):
    (folder / "link").symlink_to("plots")
    os.mkfifo(folder / "pipe")
    (folder / "back\\slash").touch()
    (folder / os.fsdecode(b"bad\xff")).touch()
    (folder / "token").write_text("key = correct horse battery")
    masks = Masks({"secrets.key": "correct horse battery"})
    patterns = ("a.txt", "link/*", "pipe", "ba*", "token", "typo.html")
    names, left_out = packed(folder, *patterns, masks=masks)
    assert names == ["a.txt"]
    for words in ("link: it is a link", "pipe: it is not", "slash, bad?: its name"):
        assert words in left_out
    assert "token: it contains the value of" in left_out
    assert "typo.html: no file" in left_out


def test_large_and_surplus_files_give_way(folder, monkeypatch):
    monkeypatch.setattr(file_archive, "MAX_BYTES", 1 << 20)
    (folder / "0.pt").write_bytes(bytes(1 << 20))
    assert packed(folder, "0.pt", "a.txt") == (
        ["a.txt"],
        "0.pt: the files of an attempt may have 1 MiB in all",
    )
    monkeypatch.setattr(file_archive, "MAX_FILES", 2)
    for number in range(100):
        (folder / f"{number}.log").touch()
    names, left_out = packed(folder, "*.log")
    assert len(names) == 2
    assert len(left_out) <= MAX_LEFT_OUT
    assert "and 93 more: an attempt keeps at most 2 files" in left_out
