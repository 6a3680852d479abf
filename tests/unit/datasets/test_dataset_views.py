"""Previews of a dataset's files, the changes of a version, and its place in a graph."""

import io
import os
import sys
from decimal import Decimal
from types import SimpleNamespace

import pytest

from grampus.api.datasets.previews import HEAD_BYTES, MAX_TEXT, preview_file
from grampus.datasets.commit import commit
from grampus.datasets.file_changes import compare_files
from grampus.datasets.index import read_index
from grampus.datasets.stored_file import StoredFile
from grampus.domain.flow.dataset_nodes import find_dataset_nodes
from grampus.errors import Refused
from grampus.tasks.values.preview import preview_of


def preview(name, data):
    return preview_file(name, io.BytesIO(data))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "text",
    [
        'id,note\n007,"ü\n1,5"\n',
        'id;note\r\n\r\n007;"ü\n1,5"',
        'id\tnote\r007\t"ü\n1,5"\r',
        'sep=|\r\nid|note\r\n007|"ü\n1,5"\r\n',
    ],
)
def test_csv_as_people_save_it(text, encoding):
    found = preview("A.CSV", text.encode(encoding))
    assert found.columns == (("id", ""), ("note", ""))
    assert (found.shape, found.rows) == ((1, 2), (("007", "ü\n1,5"),))


@pytest.mark.parametrize("text", ["", "sep=", "a\n1\n", "a,b\n1,2,3\n", "1,5;2,5\n3,5;4,5\n"])
def test_an_unclear_table_stays_text(text):
    found = preview("a.csv", text.encode())
    assert (found.type, found.text) == ("text", text)


def test_a_long_file_shows_only_complete_rows_and_no_total():
    assert len(preview("a.csv", b"a,b\n" * HEAD_BYTES).rows) == 20
    found = preview("a.csv", b"a,b\n" + (b"1," + b"x" * 100_000 + b"\n") * 5)
    assert (found.shape, found.rows) == ((), (("1", "x" * 200 + "…"),) * 2)
    assert preview("a.txt", ("€" * HEAD_BYTES).encode()).text == "€" * MAX_TEXT + "…"


def test_another_encoding_is_named_as_the_cause():
    with pytest.raises(Refused, match="encoding UTF-8 or UTF-16"):
        preview("a.csv", "name;paid\nMüller;5 €\n".encode("cp1252"))
    for text in ("\ufffd", "x" * (HEAD_BYTES - 1) + "ü"):
        assert preview("a.txt", text.encode()).type == "text"


@pytest.mark.serving
@pytest.mark.parametrize(("cell", "group", "shown"), [(1, 3, 20), (400, 3, 3), (400, 30, 0)])
def test_parquet_is_read_up_to_a_budget(monkeypatch, cell, group, shown):
    import pyarrow.parquet

    monkeypatch.setattr("grampus.api.datasets.previews.ROWS_BYTES", 1000)
    monkeypatch.setattr("grampus.api.datasets.previews.PAGES_BYTES", 10_000)
    table, file = pyarrow.table({"a": [f"{n:0{cell}}" for n in range(30)]}), io.BytesIO()
    pyarrow.parquet.write_table(table, file, row_group_size=group)
    found = preview("a.parquet", file.getvalue())
    assert (len(found.rows), found.shape, found.columns) == (shown, (30, 1), (("a", "string"),))


def test_other_bytes_are_never_guessed(monkeypatch):
    for data in ("ü,caf".encode() + b"\xe9", b"\x81"):
        with pytest.raises(Refused, match="encoding"):
            preview("a.txt", data)
    with pytest.raises(Refused, match="isn't text"):
        preview("a.db", b"SQLite format 3\0")
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(Refused, match="the extra `serving`"):
        preview("a.parquet", b"PAR1\0")


@pytest.mark.parametrize("text", ['a\tb\n1\t"Big" one\n', 'a,b\n1,"x\n2,y\n'])
def test_a_table_with_stray_quotes_is_shown_as_it_is(text):
    assert preview("a.tsv", text.encode()).text == text


def test_a_long_table_may_be_cut_within_quotes():
    assert len(preview("a.csv", b"a,b\n" + (b'1,"' + b"x" * 100_000 + b'"\n') * 5).rows) == 2


def test_decimals_have_no_exponent_unless_they_are_huge():
    numbers = [Decimal(text) for text in ("0E-8", "1.2E-7", "1E+999999", "NaN")]
    assert preview_of(numbers).text == "[0.00000000, 0.00000012, 1E+999999, NaN]"


def store(folder):
    def fetch(hash):
        return io.BytesIO(blobs[hash])

    blobs = {}
    return read_index(commit("", folder, None, blobs.__setitem__).change.content, fetch), fetch


def test_a_stored_file_reads_like_the_original_up_to_a_limit(tmp_path):
    (tmp_path / "f").write_bytes(data := os.urandom(70_000) + bytes(140_000) + b"ab" * 70_000)
    index, fetch = store(tmp_path)
    file = io.BufferedReader(StoredFile(index, index.entries[b"f"], fetch, 1 << 20))
    plain = io.BytesIO(data)
    for offset, whence, length in [(5, 0, 300_000), (-200_000, 1, 9), (-8, 2, 99), (1, 2, 1)]:
        assert file.seek(offset, whence) == plain.seek(offset, whence)
        assert file.read(length) == plain.read(length)
    with pytest.raises(Refused, match="download it"):
        StoredFile(index, index.entries[b"f"], fetch, len(data) - 1).read()


def test_changes_leave_out_times_and_folders(tmp_path):
    for name in "bcde":
        (tmp_path / name).write_text("1")
    before, _ = store(tmp_path)
    (tmp_path / "b").rename(tmp_path / "a")
    (tmp_path / "c").write_text("22")
    (tmp_path / "d").chmod(0o755)
    os.utime(tmp_path / "e", (1, 1))
    (tmp_path / "f").mkdir()
    assert list(compare_files(before, store(tmp_path)[0])) == [
        ("a", "added", 0, 1),
        ("b", "removed", 1, 0),
        ("c", "changed", 1, 2),
        ("d", "changed", 1, 1),
    ]


def test_a_dataset_is_drawn_again_after_its_readers():
    uses = [("a", ""), ("", "a"), ("", "a@latest"), ("a", ""), ("a@latest", ""), ("a", "")]
    tasks = [SimpleNamespace(reads=reads.split(), writes=writes.split()) for reads, writes in uses]
    nodes = find_dataset_nodes(tasks, range(6))
    assert nodes == [("a", [], [0]), ("a", [1, 2], [3, 5]), ("a", [], [4])]
