"""Whatever an attempt writes, however it is cut: the pieces are its text, their places true."""

from __future__ import annotations

import asyncio
import base64
from itertools import accumulate

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from grampus.api.http.request_guard import allowed_hosts
from grampus.api.logs.cursor import Cursor
from grampus.api.logs.text import MatchingLineReader
from grampus.api.requests import paging
from grampus.api.schemas.base import time_text
from grampus.domain.run import AttemptState
from grampus.errors import InvalidInput
from grampus.ledger.runs.views import AttemptView
from grampus.protocol import LogChunk, ReadLog

ATTEMPT = AttemptView(
    task="t", attempt=1, state=AttemptState.RUNNING, session=1, n=1, worker="w", started=0,
    running=None, ended=None, exit=None, error="", stdout=0, stderr=0, lease=-1,
    unreachable=None,
)  # fmt: skip
#: Bytes in which characters of all lengths, and broken ones, are frequent.
written = st.lists(
    st.one_of(st.text(max_size=8).map(str.encode), st.binary(max_size=4)), max_size=12
).map(b"".join)


@given(written, st.lists(st.integers(0, 7), max_size=40), st.booleans())
def test_pieces_are_the_text_and_lie_side_by_side(data: bytes, cuts: list[int], ends: bool) -> None:
    async def scenario() -> None:
        sizes = iter(cuts)
        given_out = 0

        async def read_log(asked: ReadLog) -> LogChunk:
            nonlocal given_out
            size = next(sizes, len(data))
            piece = data[asked.offset : asked.offset + size]
            given_out = asked.offset + len(piece)
            return LogChunk(asked.offset, piece, ends and given_out == len(data))

        cursor = Cursor(ATTEMPT, "stdout", 0)
        entries = []
        for _ in range(len(cuts) + 2):
            entries += [] if cursor.ended else await cursor.read("r", read_log, {})
        entries += cursor.flush()
        assert "".join(e.text for e in entries) == data.decode("utf-8", "replace")
        place = 0
        for entry in entries:
            assert entry.offset == place
            assert entry.next > place
            place = entry.next
            if "\ufffd" not in entry.text:
                assert entry.next - entry.offset == len(entry.text.encode())
        assert place == len(data)

    asyncio.run(scenario())


@given(st.text(max_size=20).map(str.encode), st.integers(4, 12), st.integers(4, 9))
def test_parts_that_lie_side_by_side_are_the_text(data: bytes, size: int, piece: int) -> None:
    async def read_log(asked: ReadLog) -> LogChunk:
        found = data[asked.offset : asked.offset + min(asked.limit, piece)]
        return LogChunk(asked.offset, found, False, size=len(data))

    async def read(cursor: Cursor) -> str:
        text = ""
        while not cursor.ended:
            before = cursor.offset
            for entry in await cursor.read("r", read_log, {}):
                text += entry.text
                assert data[entry.offset : entry.next] == entry.text.encode()
            if cursor.offset == before:
                break
        return text

    async def scenario() -> None:
        parts = [
            await read(Cursor(ATTEMPT, "stdout", start, start + size))
            for start in range(0, len(data), size)
        ]
        assert "".join(parts) == data.decode()
        end = await read(Cursor(ATTEMPT, "stdout", 0, tail=size))
        assert data.decode().endswith(end)
        assert min(size, len(data)) <= len(end.encode()) < size + 4

    asyncio.run(scenario())


@given(st.text(min_size=1, max_size=64), st.integers(0, 10**17))
def test_a_cursor_comes_back_as_it_was_made(name: str, seq: int) -> None:
    assert paging.read_name(paging.of_name(name)) == name
    assert paging.read_seq(paging.of_seq(seq)) == seq


@given(
    st.one_of(st.text(max_size=30), st.binary(max_size=20).map(base64.b64encode).map(bytes.decode))
)
def test_garbage_is_no_cursor(text: str) -> None:
    # How the cursors of the two lists begin.
    assume(not text.startswith(("b", "c")))
    for read in (paging.read_name, paging.read_seq):
        with pytest.raises(InvalidInput, match=r"query\.cursor"):
            read(text)


def test_cursors_of_two_lists_are_not_mixed_up() -> None:
    with pytest.raises(InvalidInput):
        paging.read_seq(paging.of_name("7"))
    with pytest.raises(InvalidInput):
        paging.read_name(paging.of_seq(7))


@given(st.integers(0, 4_000_000_000_000))
def test_times_sort_as_text(ms: int) -> None:
    assert len(time_text(ms)) == len("2026-11-21T03:52:49.123Z")
    assert time_text(ms) < time_text(ms + 1)


def test_a_time_is_utc_with_milliseconds() -> None:
    assert time_text(1_795_233_169_123) == "2026-11-21T03:52:49.123Z"
    assert time_text(0) == "1970-01-01T00:00:00.000Z"
    assert time_text(None) is None


@given(st.text(max_size=30))
def test_no_listen_address_is_too_strange_to_be_judged(listen: str) -> None:
    names = allowed_hosts(listen)
    assert names is None or "localhost" in names


LINES = st.lists(st.sampled_from(["a", "ab", "b", "", "ü", "xaby"]), max_size=12)


@given(LINES, st.booleans(), st.lists(st.integers(1, 9), max_size=30))
def test_lines_with_a_text_are_found_however_they_are_cut(
    lines: list[str], ends: bool, cuts: list[int]
) -> None:
    text = "".join(f"{line}\n" for line in lines).removesuffix("\n" if ends else "")
    data, offset = text.encode(), 0
    reader, parts = MatchingLineReader("ab"), []
    for size in [*cuts, len(data)]:
        parts += reader.add(offset, data[offset : offset + size])
        offset = min(offset + size, len(data))
    parts += reader.finish()
    expected = [line for line in text.splitlines(keepends=True) if "ab" in line]
    assert "".join(part.text for part in parts) == "".join(expected)
    for part in parts:
        assert data[part.start : part.end].decode() == part.text


def test_a_search_of_one_run_ignores_colours_too() -> None:
    line = b"[\x1b[31mERROR\x1b[0m in 0.4s]\n"
    (part,) = MatchingLineReader("ERROR in").add(7, b"fine\n" + line + b"ERROR\n")
    assert part == (12, 12 + len(line), line.decode())


@given(st.text(min_size=1, max_size=30).map(str.encode), st.lists(st.integers(1, 9), max_size=9))
def test_each_piece_has_the_time_at_which_it_was_there(data: bytes, sizes: list[int]) -> None:
    ends = list(accumulate(sizes))
    times = [(end, 1000 * end) for end in ends]

    async def read_log(asked: ReadLog) -> LogChunk:
        assert asked.times
        return LogChunk(asked.offset, data[asked.offset :], True, 0, len(data), times)

    async def scenario() -> None:
        cursor = Cursor(ATTEMPT, "stdout", 0, timestamps=True)
        entries = await cursor.read("r", read_log, {})
        assert "".join(entry.text for entry in entries) == data.decode()
        for entry in entries:
            # A character belongs to the moment at which its last byte was there.
            expected = next((end for end in ends if end >= entry.next), None)
            assert entry.at == time_text(None if expected is None else 1000 * expected)

    asyncio.run(scenario())


def test_a_copy_without_an_end_says_that_something_may_be_missing() -> None:
    async def scenario() -> None:
        async def read_log(asked: ReadLog) -> LogChunk:
            return LogChunk(asked.offset, b"text"[asked.offset :], False, 0, 4, [], True)

        cursor = Cursor(ATTEMPT, "stdout", 0)
        assert [entry.text for entry in await cursor.read("r", read_log, {})] == ["text"]
        assert await cursor.read("r", read_log, {}) == []
        (entry,) = cursor.end_notes({})
        assert entry.note == "w does not respond: its last seconds may be missing here"

    asyncio.run(scenario())
