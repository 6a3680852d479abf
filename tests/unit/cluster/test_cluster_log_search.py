"""Searching the output files of attempts."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.cluster import log_search
from grampus.protocol import ReadLog
from grampus.tasks.masking.masks import Masks
from grampus.worker.output.log_times import LogTimes
from grampus.worker.output.logs import AttemptLogs, LogHandler
from grampus.worker.output.secret_masking.finished_files import raw_stem
from grampus.worker.process.output.files import OutputStream
from grampus.worker.process.warden_messages import Ended

RUN = "aaaaaaaaaaaa"


def ask(text: bytes, piece: int = 1 << 20, max_lines: int = 100) -> ReadLog:
    return ReadLog(1, 1, RUN, "t", 1, "stdout", 0, piece, find=text, max_lines=max_lines)


def finished(folder: Path, data: bytes) -> AttemptLogs:
    (folder / RUN).mkdir(exist_ok=True)
    (folder / RUN / "t.1.out").write_bytes(data)
    return AttemptLogs(folder)


def search(logs: AttemptLogs, request: ReadLog, slot: int | None = None):
    """Returns all matches, and the number of bytes that were skipped."""
    lines, skipped = [], 0
    while True:
        chunk = log_search.search_pieces(lambda piece: logs.read(piece, slot), request)
        assert not chunk.data
        assert len(chunk.found.lines) <= request.max_lines
        lines, skipped = lines + chunk.found.lines, skipped + chunk.skipped
        if chunk.found.is_done:
            return lines, skipped
        assert chunk.found.next > request.offset
        request = replace(request, offset=chunk.found.next)


@pytest.mark.parametrize("step_s", [0, 60])
@pytest.mark.parametrize("max_lines", [1, 2, 100])
def test_each_line_is_found_once_wherever_pieces_end(tmp_path, monkeypatch, step_s, max_lines):
    monkeypatch.setattr(log_search, "STEP_S", step_s)
    logs = finished(tmp_path, b"a.*b\n\na\0b\n\xff a.*b a.*b\na.\n*b\nA.*B\na.*b\nlast a.*b")
    wanted = [(0, b"a.*b"), (12, b"\xff a.*b a.*b"), (33, b"a.*b"), (43, b"last a.*b")]
    for piece in range(12, 50):
        assert search(logs, ask(b"a.*b", piece, max_lines)) == (wanted, 0), piece


def test_a_match_is_found_once_anywhere_in_a_line_that_is_longer_than_a_piece(tmp_path):
    for at in range(60):
        logs = finished(tmp_path, b"x" * at + b"needle" + b"x" * (60 - at) + b"\n")
        ((position, text),), _ = search(logs, ask(b"needle", piece=16))
        assert (position, b"needle" in text) == (at, True)


def test_a_long_line_is_shortened_between_characters(tmp_path):
    logs = finished(tmp_path, f"{'€' * 1000}needle{'€' * 1000}\n".encode())
    assert search(logs, ask(b"needle"))[0] == [(3000, f"…{'€' * 166}needle{'€' * 166}…".encode())]
    whole = b"x" * 500 + b"needle" + b"x" * 500
    assert search(finished(tmp_path, whole + b"\n"), ask(b"needle"))[0] == [(500, whole)]


def test_zero_bytes_hide_nothing_and_can_be_found(tmp_path):
    logs = finished(tmp_path, b"a\0b\nneedle\n")
    assert search(logs, ask(b"needle"))[0] == [(4, b"needle")]
    assert search(logs, ask(b"\0b"))[0] == [(1, b"a\0b")]
    assert search(logs, ask(b"a\0c"))[0] == []


def test_colours_hide_nothing_and_are_no_match(tmp_path):
    line = b"\x1b[1morder \x1b[1;36m4711\x1b[0m failed"
    logs = finished(tmp_path, b"\x1b[2mstart\x1b[0m\n" + line + b"\norder 4711\n")
    for piece, max_lines in ((40, 100), (1000, 1), (1000, 100)):
        found, _ = search(logs, ask(b"order 4711", piece, max_lines))
        assert found == [(18, line), (47, b"order 4711")]
    assert search(logs, ask(b"36"))[0] == []
    assert search(logs, ask(b"\x1b[1;36m"))[0] == [(24, line)]


def test_a_match_has_only_bytes_that_reading_returns(tmp_path):
    logs, stem = AttemptLogs(tmp_path), f"{RUN}/t.1"
    logs.add_masks(stem, Masks({"secrets.token": "open-sesame"}))
    (tmp_path / "slot3.private.stem").write_text(f"{raw_stem(stem)}\n")
    (tmp_path / "slot3.private.out").write_bytes(
        b"\x1b[1mopen-sesame\x1b[0m\nopen-\x1b[1msesame\x1b[0m\n"
    )
    _, split = logs.read(ask(b""), 3).data.splitlines()
    assert search(logs, ask(b"open-sesame"), slot=3)[0] == []
    assert search(logs, ask(b"*" * 11), slot=3)[0][-1] == (20, split)


def test_a_search_learns_that_an_ended_attempt_is_still_being_masked(tmp_path):
    logs, stem = AttemptLogs(tmp_path), f"{RUN}/t.1"
    handler = LogHandler(logs, LogTimes(tmp_path), lambda _: None, print, lambda: 0)
    logs.add_masks(stem, Masks({"secrets.token": "open-sesame"}))
    assert not asyncio.run(handler.read(ask(b"line"))).found.is_masking
    (tmp_path / "raw").mkdir()
    (tmp_path / f"{raw_stem(stem)}.out").write_bytes(b"line\n")
    assert asyncio.run(handler.read(ask(b"line"))).found.is_masking
    finished(tmp_path, b"line\n")
    assert not asyncio.run(handler.read(ask(b"line"))).found.is_masking


def test_a_step_ends_after_its_time(tmp_path, monkeypatch):
    monkeypatch.setattr(log_search, "STEP_S", 0)
    logs = finished(tmp_path, b"line\n" * 100)
    found = log_search.search_pieces(lambda piece: logs.read(piece, None), ask(b"x", 52)).found
    assert (found.next, found.is_done) == (50, False)


def test_both_ends_of_a_shortened_log_are_searched(tmp_path):
    data, path = b"".join(b"%09d\n" % n for n in range(6_000)), tmp_path / "slot0.out"
    stream = OutputStream(str(path), 16_384)
    stream.open(fresh=True)
    path.write_bytes(data)
    stream.move_to(str(tmp_path / RUN / "t.1.out"))
    logs = AttemptLogs(tmp_path, 16_384)
    logs.on_ended(f"{RUN}/t.1", Ended(1, 0, "exit", 0, "", len(data), 0, False))
    lines, skipped = search(logs, ask(b"777", piece=3000))
    assert lines == [(7776, b"000000777"), (57776, b"000005777")]
    assert skipped > 40_000


def test_a_running_attempt_is_searched_after_masking(tmp_path):
    logs, stem = AttemptLogs(tmp_path), f"{RUN}/t.1"
    logs.add_masks(stem, Masks({"secrets.token": "open-sesame"}))
    (tmp_path / "slot3.private.stem").write_text(f"{raw_stem(stem)}\n")
    (tmp_path / "slot3.private.out").write_bytes(b"key open-sesame!\nkey open-sesa")
    for piece in (9, 20, 1000):
        for text in (b"open-sesame", b"open", b"sesa", b"e!"):
            assert search(logs, ask(text, piece), slot=3)[0] == []
    assert search(logs, ask(b"key"), slot=3)[0] == [(0, b"key ***********!"), (17, b"key ")]


def test_the_first_lines_of_the_next_attempt_in_a_slot_are_no_match(tmp_path):
    (tmp_path / "slot3.out").write_bytes(b"a line of another team\n")

    async def read():
        slots = [3]
        handler = LogHandler(
            AttemptLogs(tmp_path), LogTimes(tmp_path), lambda _: slots[-1], print, lambda: 0
        )
        reading = handler._read_or_search

        def read_and_end_soon(request, slot):
            loop.call_soon_threadsafe(loop.call_later, 0.04, slots.append, None)
            return reading(request, slot)

        loop, handler._read_or_search = asyncio.get_running_loop(), read_and_end_soon
        return await handler.read(ask(b"line"))

    assert asyncio.run(read()).found.lines == []
