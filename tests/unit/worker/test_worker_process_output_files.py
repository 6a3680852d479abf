"""The files of a slot: caps, holes, shortened files, and their readers."""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grampus.worker.process.output.files import OutputStream, SlotFiles, head_size
from grampus.worker.process.output.reading import position_after_cut, read_stream
from grampus.worker.process.slot import Slot
from grampus.worker.process.warden_messages import CleanOutput, Launch, LaunchSecrets

CAP = 64 * 1024
NOBODY = 65534


def append(path: Path, data: bytes) -> None:
    with path.open("ab") as file:
        file.write(data)


def pattern(size: int, start: int = 0) -> bytes:
    """Bytes that tell their own place, none of them zero."""
    first = start % 251
    return (bytes(range(1, 252)) * ((first + size) // 251 + 1))[first : first + size]


def no_holes(fd: int, start: int, stop: int) -> None:
    raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))


def opened(path: Path, **options: object) -> OutputStream:
    stream = OutputStream(str(path), CAP, **options)  # type: ignore[arg-type]
    stream.open(fresh=True)
    return stream


@pytest.mark.parametrize("size", [1, CAP - 1, CAP])
def test_keeps_a_stream_within_its_cap(tmp_path: Path, size: int) -> None:
    stream = opened(tmp_path / "s")
    append(tmp_path / "s", pattern(size))
    assert stream.move_to(str(tmp_path / "run" / "kept")) == size
    assert (tmp_path / "run" / "kept").read_bytes() == pattern(size)
    assert not (tmp_path / "s").exists()


def test_keeps_an_empty_file_in_the_slot(tmp_path: Path) -> None:
    stream = opened(tmp_path / "s")
    assert stream.move_to(str(tmp_path / "kept")) == 0
    assert (tmp_path / "s").exists()
    assert not (tmp_path / "kept").exists()


@given(steps=st.lists(st.integers(0, 3 * CAP), min_size=1, max_size=6))
def test_keeps_head_and_tail_of_a_growing_stream(
    tmp_path_factory: pytest.TempPathFactory, steps: list[int]
) -> None:
    folder = tmp_path_factory.mktemp("stream")
    stream, path = opened(folder / "s"), folder / "s"
    total = 0
    everything = pattern(sum(steps))
    for step in steps:
        append(path, everything[total : total + step])
        total += step
        stream.enforce_cap()
        assert path.stat().st_size == total
        assert path.stat().st_blocks * 512 <= CAP + CAP // 4 + 3 * 4096
    assert stream.move_to(str(folder / "kept")) == total
    if total == 0:
        return
    kept = (folder / "kept").read_bytes()
    if total <= CAP:
        assert kept == everything
    else:
        line = f"\n… {total - CAP} bytes left out …\n".encode()
        head, tail = everything[: CAP // 2], everything[-(CAP // 2) :]
        if head.endswith(b"\n"):
            line = line[1:]
        assert kept == head + line + tail


@given(
    size=st.integers(CAP * 2, CAP * 4),
    offset=st.integers(0, CAP * 4),
    limit=st.integers(1, CAP),
)
def test_reader_never_gets_data_of_the_hole(
    tmp_path_factory: pytest.TempPathFactory, size: int, offset: int, limit: int
) -> None:
    folder = tmp_path_factory.mktemp("hole")
    stream, path = opened(folder / "s"), folder / "s"
    append(path, pattern(size))
    stream.enforce_cap()
    begin, data, skipped = read_stream(str(path), offset, limit)
    assert begin == offset + skipped
    assert data == pattern(size)[begin : begin + len(data)]
    assert data or offset >= size
    assert len(data) <= limit


def test_reader_gets_remaining_data_and_counts_skipped_bytes(
    tmp_path: Path,
) -> None:
    stream, path = opened(tmp_path / "s"), tmp_path / "s"
    size = 10 * CAP + 17
    append(path, pattern(size))
    stream.enforce_cap()
    offset = got = left_out = 0
    while offset < size:
        offset, data, skipped = read_stream(str(path), offset, 5000)
        assert data == pattern(size)[offset : offset + len(data)]
        offset += len(data)
        got += len(data)
        left_out += skipped
    assert got + left_out == size
    assert left_out > 8 * CAP
    assert read_stream(str(path), size, 100) == (size, b"", 0)
    assert read_stream(str(path), size + 5, 100) == (size + 5, b"", 0)


def test_reader_skips_nothing_that_is_written_while_it_looks_for_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "s"
    append(path, b"one\n")
    seek = os.lseek

    def seek_slowly(fd: int, offset: int, how: int) -> int:
        try:
            return seek(fd, offset, how)
        except OSError:
            append(path, b"two\n")
            raise

    monkeypatch.setattr(os, "lseek", seek_slowly)
    assert read_stream(str(path), 4, 100) == (4, b"two\n", 0)


def test_reader_gets_written_zeros(tmp_path: Path) -> None:
    path = tmp_path / "s"
    append(path, bytes(20_000))
    assert read_stream(str(path), 5, 100_000) == (5, bytes(19_995), 0)


def test_limits_the_file_without_support_for_holes(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    stream, path = opened(tmp_path / "s", punch=no_holes), tmp_path / "s"
    total = 0
    for _ in range(5):
        append(path, pattern(2 * CAP, total))
        total += 2 * CAP
        stream.enforce_cap()
        assert path.stat().st_size <= CAP + CAP // 4
    append(path, b"the end")
    assert stream.move_to(str(tmp_path / "kept")) == total + 7
    kept = (tmp_path / "kept").read_bytes()
    assert kept.startswith(pattern(CAP // 2))
    assert kept.endswith(f"\n… {total - CAP // 2} bytes left out …\nthe end".encode())
    assert capfd.readouterr().err.count("cannot punch holes") == 1


def test_tolerates_a_truncated_output(tmp_path: Path) -> None:
    stream, path = opened(tmp_path / "s"), tmp_path / "s"
    append(path, pattern(4 * CAP))
    stream.enforce_cap()
    os.truncate(path, 0)
    append(path, pattern(3 * CAP))
    stream.enforce_cap()
    assert path.stat().st_blocks * 512 <= CAP + CAP // 4 + 3 * 4096
    assert stream.move_to(str(tmp_path / "kept")) == 3 * CAP
    assert (tmp_path / "kept").read_bytes().endswith(pattern(3 * CAP)[-(CAP // 2) :])


def test_reports_an_unusable_target_and_cleans_the_slot(
    tmp_path: Path,
) -> None:
    files = SlotFiles(str(tmp_path), 0, CAP)
    files.prepare()
    append(Path(files.stdout), b"secret of one")
    append(Path(files.output), b"a=1")
    kept = files.collect("x" * 300)
    assert (kept.stdout, kept.output, kept.small) == (0, True, b"a=1")
    assert "File name too long" in kept.error
    files.prepare()
    assert Path(files.stdout).read_bytes() == b""
    assert Path(files.output).read_bytes() == b""


def test_reports_an_output_that_it_could_not_keep(tmp_path: Path) -> None:
    files = SlotFiles(str(tmp_path), 0, CAP)
    files.prepare()
    append(Path(files.output), bytes(5000))
    kept = files.collect("x" * 300)
    assert (kept.output, kept.small) == (True, None)
    assert "output: " in kept.error


@pytest.mark.parametrize("name", ["stdout", "stderr", "output", "spec"])
@pytest.mark.parametrize("mode", [0o400, 0o200, 0])
def test_permissions_that_an_attempt_has_changed_do_not_reach_the_next(
    tmp_path: Path, name: str, mode: int
) -> None:
    files = SlotFiles(str(tmp_path), 0, CAP)
    files.prepare(b"spec")
    path = Path(getattr(files, name))
    path.chmod(mode)
    files.collect("kept")
    files.prepare(b"spec")
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_discarded_output_is_in_no_open_file(tmp_path: Path, is_removed: bool) -> None:
    files = SlotFiles(str(tmp_path), 0, CAP).for_secrets()
    files.prepare()
    append(Path(files.output), b"value")
    if is_removed:
        os.unlink(files.output)
    files.discard_output()
    opened = [fd for fd in Path("/proc/self/fd").iterdir() if tmp_path in fd.resolve().parents]
    assert {fd.read_bytes() for fd in opened} == {b""}


def test_a_read_only_folder_in_place_of_the_output_does_not_block_the_slot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """For root, no folder is read-only."""
    monkeypatch.chdir(tmp_path)
    if is_root := os.geteuid() == 0:
        os.chown(tmp_path, NOBODY, NOBODY)
        os.seteuid(NOBODY)
    try:
        files = SlotFiles(".", 0, CAP)
        files.prepare()
        os.unlink(files.output)
        package = Path(files.output) / "cache" / "package"
        package.mkdir(parents=True)
        (package / "file").touch()
        package.chmod(0o500)
        package.parent.chmod(0o500)
        assert not files.collect("kept").output
        files.prepare()
        assert Path(files.output).read_bytes() == b""
    finally:
        if is_root:
            os.seteuid(0)


@pytest.mark.parametrize(
    "make",
    [os.mkdir, os.mkfifo, lambda path: os.symlink("/dev/null", path)],
    ids=["folder", "pipe", "link"],
)
def test_what_an_attempt_has_put_in_place_of_a_file_does_not_block_the_slot(
    tmp_path: Path, make: Callable[[str], None]
) -> None:
    files = SlotFiles(str(tmp_path), 0, CAP)
    files.prepare(b"spec", "r/t.1")
    paths = [path for path in tmp_path.iterdir() if path.suffix != ".stem"]
    for path in paths:
        path.unlink()
        make(str(path))
    kept = files.collect("r/t.1")
    assert (kept.stdout, kept.output) == (0, False)
    files.prepare(b"spec", "r/t.2")
    assert all(stat.S_ISREG(path.lstat().st_mode) for path in paths)


def test_the_folder_of_all_output_may_be_removed(tmp_path: Path) -> None:
    """For example by somebody who needs room on the disk."""
    files = SlotFiles(str(tmp_path / "attempts"), 0, CAP)
    for _ in range(2):
        shutil.rmtree(tmp_path / "attempts", ignore_errors=True)
        files.prepare(b"spec", "r/t.1")
        append(Path(files.stdout), b"one")
        assert files.collect("r/t.1").stdout == 3


@pytest.mark.parametrize("attempts", ["", "raw"])
def test_the_warden_survives_output_that_it_cannot_collect(tmp_path: Path, attempts: str) -> None:
    """The shim of an attempt with secrets was killed, and the disk is full or damaged."""
    (tmp_path / "raw").touch()
    (tmp_path / "slot0.private.out").write_text("value")
    secrets = LaunchSecrets({"secrets.a": "value"})
    launch = Launch(1, ["true"], {}, "/", None, 0, "raw/r.t.1", secrets=secrets)
    kept = Slot(0, str(tmp_path / attempts), CAP, "mark").collect_output(launch)
    assert (kept.stdout, kept.output) == (0, False)
    assert "Not a directory" in kept.error


@pytest.mark.parametrize(
    ("out", "err", "is_clean"),
    [
        (b"", b"", True),
        (b"valu", b"e", True),
        (b"x" * 16_384, b"x" * 16_384, True),
        (b"x" * 16_385, b"", False),
        (b"", b"x" * 16_385, False),
        (b"x" * 16_379 + b"value", b"fine", False),
        (b"fine", b"a dmFsdWU=", False),
    ],
    ids=lambda given: len(given) if isinstance(given, bytes) else None,
)
def test_only_short_streams_without_a_form_get_their_final_names(
    tmp_path: Path, out: bytes, err: bytes, is_clean: bool
) -> None:
    files = SlotFiles(str(tmp_path), 0, CAP).for_secrets()
    files.prepare(None, "raw/r.t.1")
    append(Path(files.stdout), out)
    append(Path(files.stderr), err)
    append(Path(files.output), b"value" * 1000)
    kept = files.collect("raw/r.t.1", CleanOutput("r/t.1", (b"value", b"dmFsdWU")))
    assert (kept.is_clean, kept.stdout, kept.stderr) == (is_clean, len(out), len(err))
    stem = "r/t.1" if is_clean else "raw/r.t.1"
    wanted = {f"{stem}.out": out, f"{stem}.err": err, "raw/r.t.1.output": b"value" * 1000}
    found = {str(path.relative_to(tmp_path)): path.read_bytes() for path in tmp_path.glob("*/*")}
    assert found == {name: data for name, data in wanted.items() if data}


def test_a_stream_that_cannot_be_collected_does_not_stay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: OutputStream) -> bool:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    files = SlotFiles(str(tmp_path), 0, CAP).for_secrets()
    files.prepare(None, "raw/r.t.1")
    append(Path(files.stdout), b"value")
    monkeypatch.setattr(OutputStream, "enforce_cap", fail)
    assert "Input/output error" in files.collect("raw/r.t.1").error
    assert not any(b"value" in path.read_bytes() for path in tmp_path.iterdir())


@pytest.mark.parametrize("change", ["replaced", "cut"])
def test_a_stream_that_was_replaced_or_cut_is_not_clean(tmp_path: Path, change: str) -> None:
    """The open file is not the one that would get the name, or a value may have been cut in two."""
    files = SlotFiles(str(tmp_path), 0, 100).for_secrets()
    files.prepare(None, "raw/r.t.1")
    if change == "replaced":
        os.unlink(files.stdout)
    append(Path(files.stdout), b"value" if change == "replaced" else b"x" * 101)
    assert not files.collect("raw/r.t.1", CleanOutput("r/t.1", (b"value",))).is_clean
    assert not (tmp_path / "r").exists()


@given(written=st.integers(0, 10 * CAP), data=st.data())
def test_translates_offsets_to_the_finished_file(written: int, data: st.DataObject) -> None:
    offset = data.draw(st.integers(0, written))
    line = len(f"\n… {written - CAP} bytes left out …\n".encode())
    size = written if written <= CAP else CAP + line
    place = position_after_cut(offset, written, size, head_size(CAP))
    half = CAP // 2
    if written <= CAP or offset <= half:
        assert place == offset
    elif offset >= written - half:
        assert size - place == written - offset
    else:
        assert half <= place <= half + line


def test_output_that_found_no_room_is_marked_where_it_is_missing(tmp_path, monkeypatch):
    def refuse(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    def write(data, *, is_full=False):
        os.write(writer, data)
        with monkeypatch.context() as patch:
            for name in ("splice", "write") * is_full:
                patch.setattr(os, name, refuse)
            stream.append(reader, len(data))

    (reader, writer), stream = os.pipe(), OutputStream(str(tmp_path / "out"), 1 << 20)
    stream.open(fresh=True)
    write(b"one\ntw")
    write(b"o\n", is_full=True)
    write(b"three\n", is_full=True)
    write(b"four\n")
    write(b"five\n", is_full=True)
    stream.move_to(str(tmp_path / "log"))
    os.close(reader), os.close(writer)
    mark = "… {} bytes were lost: No space left on device …\n".format
    assert (tmp_path / "log").read_text() == f"one\ntw\n{mark(8)}four\n{mark(5)}"


def test_a_log_ends_with_a_mark_even_if_the_disk_stays_full(tmp_path, monkeypatch) -> None:
    def refuse(*_, **__):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    stream, (reader, writer) = OutputStream(str(tmp_path / "slot0.out"), 1 << 20), os.pipe()
    stream.open(fresh=True)
    stream.append(reader, os.write(writer, b"x" * 4096))
    count = os.write(writer, b"more")
    with monkeypatch.context() as full:
        for name in ("write", "splice"):
            full.setattr(os, name, refuse, raising=False)
        stream.append(reader, count)
        stream.move_to(str(tmp_path / "log"))
    os.close(reader), os.close(writer)
    text = (tmp_path / "log").read_text()
    assert text.endswith("x\n… the rest was lost: No space left on device …\n")
