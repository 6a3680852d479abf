"""Short values are masked as whole words, and values with colours in them as they are shown."""

from __future__ import annotations

import base64
import io
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.console import Console

from grampus.domain.scalars.terminal_text import without_colours
from grampus.tasks.masking.cell_outputs import CellMasks, MaskedStream
from grampus.tasks.masking.masks import Masks
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.output.masked_results import clean_output
from grampus.worker.output.secret_masking import finished_files

LONG = "sk-live-4711-0815-abc"
VALUES = {"connections.c.password": "tiger7", "secrets.long": LONG}
MASKS = Masks(VALUES)


@pytest.mark.parametrize(
    "line",
    [
        "{}", "+ PGPASSWORD={} psql", "mysql -uetl -p{}", '{{"a": "x\\n{}"}}', "etl%3A{}%40db",
        "«{}»", "\x1b[32m{}\x1b[0m", "\x1b]8;;http://u:{}@h\x1b\\link", "{0} {0},{0}.",
    ],
)  # fmt: skip
def test_a_short_value_is_masked_as_a_word(line):
    assert MASKS.mask_text(line.format("tiger7")) == line.format("******")


@pytest.mark.parametrize("user", ["", "a:", "me:", "etl:"])
@pytest.mark.parametrize("password", ["t?ger", "tiger7", "tiger77"])
def test_a_short_password_is_masked_in_a_basic_header(user, password):
    masks, encoded = Masks({"secrets.a": password}), base64.b64encode(f"{user}{password}".encode())
    assert masks.mask(b"Basic " + encoded).count(b"*") >= 6
    assert masks.for_data().mask(encoded) == encoded


def test_other_words_and_sequences_stay():
    text = "tiger77 mytiger7 tiger7_x tiger"
    assert (MASKS.mask_text(text), MASKS.is_needed(text.encode())) == (text, False)
    assert Masks({"secrets.a": "1"}).mask(b"\x1b[1;32m1\x1b[0m 10") == b"\x1b[1;32m*\x1b[0m 10"


@pytest.mark.parametrize(
    ("secret", "printed"),
    [
        ("it's", "it'\\''s"),
        ("p@ss", "p%40ss"),
        ("USER=etl\nPASSWORD=tiger7", "tiger7"),
        ("postgresql://etl:tiger7@db/dw", "tiger7"),
    ],
)
def test_quoted_and_inner_short_values(secret, printed):
    assert Masks({"secrets.a": secret}).mask_text(f"etl {printed}") == f"etl {'*' * len(printed)}"


@pytest.mark.parametrize("value", ["1", "name", "tiger7"])
def test_short_values_change_no_data_and_fail_no_result(value):
    masks, data = Masks({"secrets.a": value}), b'{"name": "tiger7", "step": 1}'
    assert (masks.for_data().mask(data), masks.find_secret([data])) == (data, None)


def test_what_rich_has_highlighted():
    console = Console(file=io.StringIO(), force_terminal=True, color_system="truecolor")
    console.print(f"token {LONG} of 3")
    printed = console.file.getvalue()
    assert LONG not in printed
    assert without_colours(MASKS.mask_text(printed)) == f"token {'*' * len(LONG)} of 3\n"
    assert any(form in printed.encode() for form in clean_output("stem", MASKS).forms)


@st.composite
def coloured(draw):
    """A text with sequences at any places, and what has to be shown of it."""
    text = f"a {LONG} tiger7 tiger77 sk-live tiger7"
    sequences = st.sampled_from(["", "", "\x1b[0m", "\x1b[38;2;1;2;3m", "\x1b]8;;u\x07", "\x1b(B"])
    written = "".join(each + draw(sequences) for each in text.replace("tiger77", "\0"))
    shown = f"a {'*' * len(LONG)} ****** tiger77 sk-live ******"
    return written.replace("\0", "tiger77"), shown


@given(coloured(), st.integers(1, 30))
def test_a_cell_that_prints_in_pieces(case, size):
    (text, shown), stream = case, MaskedStream(CellMasks(VALUES))
    pieces = [stream.add(text[at : at + size]) for at in range(0, len(text), size)]
    assert without_colours("".join(pieces) + stream.flush()) == shown


@given(case=coloured(), size=st.integers(5, 60))
def test_a_log_that_is_read_while_it_grows_and_then_stored(tmp_path_factory, case, size):
    (text, shown), folder = case, tmp_path_factory.mktemp("attempts")
    data, path = f"{text}\n".encode(), folder / f"{finished_files.raw_stem('r/t.1')}.out"
    path.parent.mkdir()
    (folder / "r").mkdir()
    logs, read = AttemptLogs(folder), b""
    logs._masks["r/t.1"] = MASKS
    for end in range(size, len(data) + size, size):
        path.write_bytes(data[:end])
        read += logs._live_masked("r/t.1", str(path), len(read), 1000).data
    assert without_colours(read.decode()) == f"{shown}\n"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(finished_files, "_PIECE_BYTES", size)
        finished_files.mask_file(str(folder), "r/t.1", "out", MASKS, 1 << 20)
    assert (folder / "r/t.1.out").read_bytes() == read


def test_only_the_texts_of_a_cell_lose_short_values():
    def output(text):
        data = {"text/plain": text, "text/html": f"<data>{text}</data>", "image/png": "a/data+b"}
        return {"data": data, "evalue": text, "traceback": [text], "id": "data"}

    masks = CellMasks({"secrets.a": "data"})
    assert masks.may_be_in(json.dumps(output("data")).encode())
    assert masks.value(output("data")) == output("****")
