"""Masks of values of secrets: in texts, in streams that are read in pieces, in finished files."""

from __future__ import annotations

import base64
import errno
import json
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx
import pytest
from hypothesis import given
from hypothesis import strategies as st

from grampus.protocol import LogChunk, ReadLog
from grampus.tasks.masking.masks import Masks
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.output.masked_results import MaskedResults
from grampus.worker.output.results import Results
from grampus.worker.output.secret_masking import finished_files as masked_files
from grampus.worker.output.secret_masking.finished_files import mask_file, raw_stem, remove_unknown
from grampus.worker.process.output.files import OutputStream, SlotFiles, head_size
from grampus.worker.process.output.interrupted_output import clear_slots
from grampus.worker.process.output.reading import StreamWindow, read_window
from grampus.worker.process.warden_messages import Ended

RUN = "aaaaaaaaaaaa"
STEM = f"{RUN}/t.1"
TOKEN = 'sk-7f"9\\a/ü+xyz 12'
LINES = "\n".join(f"{n:02}Zx+/{n * 7919:032x}=" for n in range(30))
KEY = f"-----BEGIN KEY-----\n{LINES}\n}}\n"


def masked(text: str, value: str = TOKEN) -> str:
    return Masks({"secrets.s": value}).mask_text(text)


@pytest.mark.parametrize(
    "form",
    [
        TOKEN,
        json.dumps(TOKEN)[1:-1],
        json.dumps(TOKEN, ensure_ascii=False)[1:-1],
        repr(TOKEN)[1:-1],
        ascii(TOKEN)[1:-1],
        repr(TOKEN.encode())[2:-1],
        json.dumps(repr(TOKEN.encode()))[3:-2],
        quote(TOKEN),
        quote(TOKEN, safe=""),
    ],
)
def test_each_form_is_masked_by_as_many_bytes(form: str) -> None:
    assert masked(f"<{form}>\n") == f"<{'*' * len(form.encode())}>\n"


@pytest.mark.parametrize(
    "written",
    [
        pytest.param(r"k7\/X+q<&>='\"\u00fc\\u", id="PHP"),
        pytest.param(r"k7\/X+q<&>='\"ü\\u", id="PHP, Unicode"),
        pytest.param(r"k7/X+q\u003c\u0026\u003e='\"ü\\u", id="Go"),
        pytest.param(r"k7/X+q\u003c\u0026\u003e\u003d\u0027\"ü\\u", id="Gson"),
        pytest.param(r"k7/X\u002Bq\u003C\u0026\u003E=\u0027\u0022\u00FC\\u", id=".NET"),
    ],
)
def test_json_of_other_languages_is_masked(written: str) -> None:
    value = "k7/X+q<&>='\"ü\\u"
    assert json.loads(f'"{written}"') == value
    assert masked(f'"{written}"', value) == f'"{"*" * len(written.encode())}"'
    # As the body of an HTTP answer in a result, or in a printed list.
    for quoted in (json.dumps(written), json.dumps(written, ensure_ascii=False), repr([written])):
        assert "k7" not in masked(quoted, value)
        assert Masks({"secrets.s": value}).find_secret([quoted.encode()]) == "secrets.s"


@given(st.lists(st.booleans(), min_size=len(TOKEN), max_size=len(TOKEN)))
def test_a_result_with_a_secret_is_refused_whichever_escapes_it_has(escaped: list[bool]) -> None:
    text = "".join(
        f"\\u{ord(each):04X}" if is_escaped else json.dumps(each)[1:-1]
        for each, is_escaped in zip(TOKEN, escaped, strict=True)
    )
    folder = Path("/nonexistent")
    logs: Any = AttemptLogs(folder)
    store: Any = None
    results = MaskedResults(folder, logs, Results(folder, logs, store))
    masks = results.add(STEM, {"secrets.s": TOKEN})
    ended = Ended(1, 0, "exit", 0, "", 0, 0, True, f'{{"a": ["{text}"], "a": 1}}'.encode())
    read = results.read(STEM, ended, True, masks)
    assert read.output is None
    assert "contains the value of secrets.s" in read.error


#: Values with the characters that encodings treat differently.
AWKWARD = st.text("aü '\"\\`$&+/?#%{}[]=@:;,!^|", min_size=6, max_size=12).map("k7Xq{}9".format)


@given(AWKWARD)
def test_the_url_of_a_failed_request_shows_no_value(value: str) -> None:
    urls = [httpx.URL("http://a/", params={"key": value})]
    if not set(value) & set("?#%"):  # Others end the path or are escapes: `| urlencode` is needed.
        urls += httpx.URL(f"http://a/{value}"), httpx.URL(f"http://a/?key={value}")
    for url in urls:
        assert "k7Xq" not in masked(f"GET {url}: status 500", value)


@given(AWKWARD, AWKWARD)
def test_a_quoted_value_is_masked_in_json_and_in_longer_texts(value: str, other: str) -> None:
    other = other.replace("k7Xq", "")
    for text in (f"{value}{other}", f"{other}{value}", repr(value), json.dumps({"a": value})):
        for written in (repr([text]), json.dumps(text), json.dumps(text, ensure_ascii=False)):
            assert "k7Xq" not in masked(written, value), written


@given(AWKWARD, AWKWARD)
def test_each_line_of_a_quoted_value_is_masked_in_json(one: str, two: str) -> None:
    value = f"{one}\n{two}\n"
    for text in (value, repr(value), json.dumps(value), f"line {two}"):
        for written in (json.dumps(text), json.dumps(text, ensure_ascii=False)):
            hidden = Masks({"secrets.s": value}).mask(written.encode())
            # The reason of a failure is masked in its JSON first, and then as text.
            assert "k7Xq" not in masked(json.loads(hidden), value), written


@pytest.mark.parametrize("before", range(6))
@pytest.mark.parametrize("encode", [base64.b64encode, base64.urlsafe_b64encode])
def test_base64_is_masked_wherever_the_value_begins(before: int, encode: object) -> None:
    data = b"u" * before + TOKEN.encode() + b"@host"
    text = encode(data).decode()  # type: ignore[operator]
    hidden = masked(text)
    assert len(hidden) == len(text)
    # Characters at the edges also depend on the neighbours of the value.
    assert hidden.count("*") >= len(TOKEN.encode()) * 8 // 6 - 1


def test_broken_base64_is_masked_in_each_of_its_lines() -> None:
    text = base64.encodebytes(KEY.encode()).decode()
    hidden = masked(text, KEY)
    assert [len(line) for line in hidden.splitlines()] == [len(line) for line in text.splitlines()]
    assert all(set(line) == {"*"} for line in hidden.splitlines()[:-1])


def test_lines_of_a_value_are_masked_and_stay_lines() -> None:
    hidden = masked(f"a {KEY} b", KEY)
    assert hidden.splitlines()[5] == "*" * 39
    assert hidden.count("\n") == KEY.count("\n")
    one = KEY.splitlines()[7]
    assert masked(f"see {one}.", KEY) == f"see {'*' * len(one)}."


def test_short_lines_are_not_masked() -> None:
    assert masked("}\n}", KEY) == "}\n}"


def test_the_part_of_a_value_at_an_omission_is_masked() -> None:
    masks = Masks({"secrets.s": "0123456789abcdef"})
    assert masks.mask_text("no 0123456…, 9abcdef… 01… …ef") == "no *******…, 9abcdef… 01… …ef"
    assert masks.mask_text("…89abcdef is wrong") == "…******** is wrong"
    assert masks.mask_text("no 0123456") == "no 0123456"
    assert masks.mask_text("no 0123456", cut_after=True) == "no *******"
    assert masks.mask_text("0123456789abcde…") == f"{'*' * 15}…"


def test_of_a_url_only_the_password_is_masked() -> None:
    url = "postgresql://etl:pass%2Fword1@db.example.org/dw"
    masks = Masks({"connections.w.url": url, "connections.w.host": "db.example.org"})
    assert masks.mask_text(url) == "postgresql://etl:************@db.example.org/dw"
    assert masks.mask_text("pass/word1 for etl") == "********** for etl"


@pytest.mark.parametrize("value", ["Wint3r!2026", "hunter-two", "pässw0rd"])
def test_a_short_value_with_letters_and_others_is_found_in_a_result(value: str) -> None:
    assert Masks({"secrets.s": value}).find_secret([f"<{value}>".encode()]) == "secrets.s"


@pytest.mark.parametrize("value", ["password", "two words", "2026-12-24", "20261121"])
def test_words_and_dates_may_be_in_a_result(value: str) -> None:
    assert Masks({"secrets.s": value}).find_secret([value.encode()]) is None


def test_a_result_is_searched_for_long_values() -> None:
    masks = Masks({"secrets.long": TOKEN, "secrets.short": "20261121"})
    assert masks.find_secret([json.dumps({"a": TOKEN}).encode()]) == "secrets.long"
    assert masks.find_secret([b"20261121", b"abc"]) is None
    data = TOKEN.encode()
    assert masks.find_secret([b"x" * 50 + data[:9], data[9:] + b"x"]) == "secrets.long"


PRIVATE_KEY = (
    "-----BEGIN PRIVATE KEY-----\n"
    "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgq7Yh5fQk2u1WnZ0R\n"
    "c3VwZXIgc2VjcmV0IGJvZHkgb2YgYSBrZXkgZm9yIHRlc3Rz\n"
    "aB3dE6gH9w==\n"
    "-----END PRIVATE KEY-----\n"
)
SETTINGS = "apiVersion: v1\nport: 5432\nthe orders database\npassword: correcthorse\npin=20261121"


@pytest.mark.parametrize(
    ("value", "result"),
    [
        *((PRIVATE_KEY, line) for line in PRIVATE_KEY.splitlines()[1:-1]),
        (PRIVATE_KEY, "".join(PRIVATE_KEY.splitlines()[1:-1])),
        (PRIVATE_KEY.replace("\n", "\r\n"), PRIVATE_KEY.splitlines()[2]),
        (SETTINGS, "password: correcthorse"),
        (SETTINGS, "pin=20261121"),
        ("ab1-\ncd2-\nef3-", "ab1-cd2-ef3-"),
    ],
)
def test_a_line_of_a_secret_and_its_joined_lines_are_found_in_a_result(
    value: str, result: str
) -> None:
    masks = Masks({"secrets.s": value})
    assert masks.find_secret([json.dumps({"a": result}).encode()]) == "secrets.s"
    assert masks.find_secret([base64.b64encode(result.encode())]) == "secrets.s"


@pytest.mark.parametrize(
    ("value", "result"),
    [
        (PRIVATE_KEY, "-----BEGIN PRIVATE KEY-----\nanother one\n-----END PRIVATE KEY-----"),
        *((SETTINGS, line) for line in SETTINGS.splitlines()[:3]),
    ],
)
def test_lines_that_other_texts_also_have_may_be_in_a_result(value: str, result: str) -> None:
    assert Masks({"secrets.s": value}).find_secret([result.encode()]) is None


def test_no_repr_shows_a_value() -> None:
    assert "sk-7f" not in repr(Masks({"secrets.s": TOKEN}))


def live(folder: Path, suffix: str = "out") -> Path:
    """Returns the file that a running attempt with secrets writes."""
    (folder / "slot0.private.stem").write_text(f"{raw_stem(STEM)}\n")
    return folder / f"slot0.private.{suffix}"


VALUES = st.text("ab", min_size=8, max_size=12)


@st.composite
def streams(draw: st.DrawFn) -> tuple[list[str], bytes]:
    """Few letters and values in pieces, so that occurrences overlap and nearly occur."""
    values = draw(st.lists(VALUES, min_size=1, max_size=2))
    cuts = st.tuples(st.sampled_from(values), st.integers(0, 12), st.integers(0, 12))
    parts = draw(st.lists(st.one_of(st.text("ab\n", max_size=5), cuts.map(_cut)), max_size=12))
    return values, "".join(parts).encode()


def _cut(given: tuple[str, int, int]) -> str:
    value, start, stop = given
    return value[start : max(stop, start)] if stop % 2 else value


def expected(values: list[str], data: bytes) -> bytes:
    """The rule itself: a byte is masked if an occurrence contains it."""
    hidden = bytearray(data)
    for value in values:
        for at in range(len(data)):
            if data.startswith(value.encode(), at):
                hidden[at : at + len(value)] = b"*" * len(value)
    return bytes(hidden)


def masks_of(values: list[str]) -> Masks:
    return Masks({f"secrets.s{n}": value for n, value in enumerate(values)})


@given(streams(), st.data())
def test_a_growing_log_read_in_any_pieces_is_masked(
    tmp_path_factory: pytest.TempPathFactory, stream: tuple[list[str], bytes], data: st.DataObject
) -> None:
    values, written = stream
    folder = tmp_path_factory.mktemp("live")
    logs = AttemptLogs(folder)
    logs.add_masks(STEM, masks_of(values))
    wanted, got, size = expected(values, written), b"", 0
    path = live(folder)
    while size < len(written):
        size += data.draw(st.integers(1, 20))
        path.write_bytes(written[:size])
        limit = data.draw(st.integers(1, 30))
        chunk = logs.read(ReadLog(1, 1, RUN, "t", 1, "stdout", len(got), limit), 0)
        assert (chunk.offset, chunk.skipped, chunk.end) == (len(got), 0, False)
        got += chunk.data
        assert got == wanted[: len(got)]
        assert len(chunk.data) <= limit
        assert chunk.size >= len(got)
    path.write_bytes(written + b"\n")  # Nothing before this can begin a value any more.
    while len(got) <= len(written):
        chunk = logs.read(ReadLog(1, 1, RUN, "t", 1, "stdout", len(got), 7), 0)
        assert chunk.data
        got += chunk.data
    assert got == wanted + b"\n"


@given(streams(), st.integers(1, 40))
def test_a_finished_file_is_masked_whatever_its_pieces(
    tmp_path_factory: pytest.TempPathFactory, stream: tuple[list[str], bytes], piece: int
) -> None:
    values, written = stream
    folder = tmp_path_factory.mktemp("done")
    raw = folder / f"{raw_stem(STEM)}.out"
    raw.parent.mkdir()
    raw.write_bytes(written)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(masked_files, "_PIECE_BYTES", piece)
        mask_file(str(folder), STEM, "out", masks_of(values), 1 << 20)
    assert (folder / f"{STEM}.out").read_bytes() == expected(values, written)
    assert not list(raw.parent.iterdir())


CAP = 64 * 1024


@pytest.mark.parametrize("shift", range(0, 40, 3))
def test_a_value_in_the_cut_of_a_long_log_is_masked(tmp_path: Path, shift: int) -> None:
    value = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ"
    path = live(tmp_path)
    stream = OutputStream(str(path), CAP)
    stream.open(fresh=True)
    path.write_bytes(b"." * shift + value.encode() * 10_000 + b"\n")
    stream.enforce_cap()
    logs, masks, offset = AttemptLogs(tmp_path, CAP), Masks({"secrets.s": value}), 0
    logs.add_masks(STEM, masks)
    while offset < path.stat().st_size:
        chunk = logs.read(ReadLog(1, 1, RUN, "t", 1, "stdout", offset, 20_000), 0)
        assert chunk.data
        assert set(chunk.data) <= set(b".*\n")
        offset = chunk.offset + len(chunk.data)
    stream.move_to(str(tmp_path / f"{raw_stem(STEM)}.out"))
    mask_file(str(tmp_path), STEM, "out", masks, CAP)
    kept = (tmp_path / f"{STEM}.out").read_bytes()
    line = kept[head_size(CAP) :].splitlines()[1]
    assert line.startswith("… ".encode())
    assert set(kept.replace(line, b"")) <= set(b".*\n")


@pytest.mark.parametrize("when", ["before", "while reading"])
def test_the_output_of_the_next_attempt_in_the_slot_is_not_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, when: str
) -> None:
    """That attempt has other secrets."""
    path, logs = live(tmp_path), AttemptLogs(tmp_path)
    logs.add_masks(STEM, Masks({"secrets.s": TOKEN}))

    def start_next() -> None:
        SlotFiles(str(tmp_path), 0, CAP).for_secrets().prepare(None, raw_stem(f"{RUN}/t.11"))
        path.write_text("another secret\n")

    def read_late(*arguments: Any) -> StreamWindow:
        start_next()
        return read_window(*arguments)

    if when == "before":
        start_next()
    else:
        monkeypatch.setattr("grampus.worker.output.logs.read_window", read_late)
    assert logs.read(ReadLog(1, 1, RUN, "t", 1, "stdout", 0, 100), 0) == LogChunk(0, b"", False)


def test_files_are_hidden_until_they_are_masked(tmp_path: Path) -> None:
    raw = tmp_path / f"{raw_stem(STEM)}.err"
    raw.parent.mkdir()
    raw.write_text(f"no: {TOKEN}\n")
    logs, masks = AttemptLogs(tmp_path), Masks({"secrets.s": TOKEN})
    question = ReadLog(1, 1, RUN, "t", 1, "stderr", 0, 100)
    logs.add_masks(STEM, None)
    assert logs.read(question, None) == LogChunk(0, b"", False)
    live(tmp_path, "err").write_text(TOKEN)
    assert logs.read(question, 0) == LogChunk(0, b"", False)
    mask_file(str(tmp_path), STEM, "err", masks, CAP)
    logs.remove_masks(STEM)
    hidden = b"no: " + b"*" * len(TOKEN.encode()) + b"\n"
    assert logs.read(question, None) == LogChunk(0, hidden, True, size=len(hidden))


def test_files_whose_values_are_lost_are_removed(tmp_path: Path) -> None:
    (tmp_path / "raw").mkdir()
    element = f"{RUN}/load.17.1"
    for stem in (STEM, f"{RUN}/t.2", f"{RUN}/t.11", element, f"{RUN}/load.1.1"):
        (tmp_path / f"{raw_stem(stem)}.out").write_text("x")
    remove_unknown(str(tmp_path), {STEM, element})
    left = sorted(path.name for path in (tmp_path / "raw").iterdir())
    assert left == [f"{RUN}.load.17.1.out", f"{RUN}.t.1.out"]


def test_a_log_says_that_its_values_are_lost(tmp_path: Path) -> None:
    (tmp_path / "raw").mkdir()
    live(tmp_path).write_text(TOKEN)
    live(tmp_path, "err").write_text("")
    live(tmp_path, "output").write_text(TOKEN)
    clear_slots(str(tmp_path), CAP)
    remove_unknown(str(tmp_path), ())
    files = {path.name: path.read_text() for path in tmp_path.rglob("*") if path.is_file()}
    assert list(files) == [f"{STEM.partition('/')[2]}.out"]
    logs = AttemptLogs(tmp_path)
    chunk = logs.read(ReadLog(1, 1, RUN, "t", 1, "stdout", 0, 1000), None)
    assert "the output of attempt 1 was not kept" in chunk.data.decode()


def test_masks_are_written_to_the_file_itself_if_the_disk_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    raw = tmp_path / f"{raw_stem(STEM)}.out"
    raw.parent.mkdir()
    raw.write_bytes(b"a" + TOKEN.encode() + b"b")

    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, "no space")

    monkeypatch.setattr(masked_files, "_write_copy", full)
    mask_file(str(tmp_path), STEM, "out", Masks({"secrets.s": TOKEN}), CAP)
    assert (tmp_path / f"{STEM}.out").read_bytes() == b"a" + b"*" * len(TOKEN.encode()) + b"b"


def test_what_cannot_be_masked_or_read_ends_in_a_failure(tmp_path: Path) -> None:
    logs: Any = AttemptLogs(tmp_path)
    store: Any = None
    masked = MaskedResults(tmp_path, logs, Results(tmp_path, logs, store))
    masks = masked.add(STEM, {"secrets.s": TOKEN})
    (tmp_path / f"{raw_stem(STEM)}.out").mkdir(parents=True)
    read = masked.read(STEM, Ended(1, 0, "exit", 0, "", 5, 0, True), True, masks)
    assert read.broken
    assert "No such file" in read.error
