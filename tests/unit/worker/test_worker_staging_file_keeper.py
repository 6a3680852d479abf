"""What becomes of the files that an attempt leaves in its folder."""

import asyncio
import errno
import json
import time
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from grampus.domain.definition.polling import NOT_YET_EXIT
from grampus.domain.run import OUTPUT_NOT_KEPT, Value
from grampus.domain.tracking.metric_lines import StreamReader
from grampus.domain.training.outcome import KeptFiles
from grampus.domain.values.trailer import Description, encode_trailer
from grampus.tasks.reports.stored_paths import mark_stored
from grampus.tasks.tracking.file_archive import LeftOut, Packed
from grampus.worker.core.inputs import ResultRead
from grampus.worker.core.journal_state import FolderRecord
from grampus.worker.process.file_tree import mark_unmodified
from grampus.worker.process.warden_messages import Ended
from grampus.worker.staging import file_keeper
from grampus.worker.staging.attempt_tracking import AttemptTracking
from grampus.worker.staging.left_files import find_dangling, judge
from grampus.worker.staging.staged_attempt import StagedAttempt
from tests.support.samples.checkouts import write_files

LOST, LINK = LeftOut("big", "too large"), LeftOut("link", "a link", "skipped")
UNMATCHED = LeftOut("*.csv", "no match", "unmatched")
DISK_FULL = OSError(errno.ENOSPC, "full")


class Attempt:
    """An attempt that has written `model.pt`, on a disk of 1,000 bytes."""

    def __init__(self, top):
        self.top, self.folder, self.held = top, top / "work/7", top / "logs/t.1.files"
        self.folder.mkdir(parents=True)
        (self.folder / "model.pt").write_text("weights")
        self.staged = StagedAttempt(1, None, "r/t.1", False, folder=str(self.folder))
        self.free, self.waiting, self.uploaded, self.uploads = 500, [], [], []
        self.tracking, self.unlisted = Mock(), []
        self.tracking.keep_files.side_effect = self.pack_unlisted
        self.tracking.held_folder.return_value = str(self.held)
        self.tracking.scratch_folder.return_value = str(top / "scratch")

    def pack_unlisted(self, stem, masks, blobs, is_cut, source, unlisted, has_failed):
        self.unlisted = [each.name for each in unlisted]
        return "blob", 70, Packed([each.path for each in unlisted], [])

    def packs(self, *outcomes):
        self.staged.keeps_files = True
        self.tracking.keep_files.side_effect = outcomes

    def leaves_out(self, *left_out):
        self.packs((None, 0, Packed([], list(left_out))))

    def archive(self, blob):
        return blob, 70, Packed([str(self.folder / "model.pt")], [])

    async def upload(self, blob):
        self.uploaded.append(blob)
        return self.uploads.pop(0) if self.uploads else True

    def end(self, output=None, exit=0, cause="exit", broken=False, stored=(), **flags):
        self.staged.folder_record = FolderRecord(str(self.folder), **flags)
        ended = Ended(1, 0, cause, exit, "", 0, 0, False)
        keeper = file_keeper.FileKeeper(
            self.tracking, self.staged, ended, lambda n, text: self.waiting.append(text)
        )
        blobs = SimpleNamespace(path=lambda blob: self.top / blob)
        return asyncio.run(
            keeper.keep(ResultRead(1, output, broken=broken), {}, blobs, self.upload, stored)
        )


@pytest.fixture
def attempt(tmp_path, monkeypatch):
    made = Attempt(tmp_path.resolve())
    monkeypatch.setattr(file_keeper, "retry_delays", lambda: iter([0] * 5))
    monkeypatch.setattr(
        file_keeper.shutil, "disk_usage", lambda _: SimpleNamespace(total=1000, free=made.free)
    )
    return made


def as_json(value):
    return Value("json", json.dumps(value).encode(), None, 1)


def gists(texts):
    return [" ".join(text.split()[:4]) for text in texts]


LEFT = "left model.pt on its"


@pytest.mark.parametrize(
    ("end", "free", "has_secrets", "warnings"),
    [
        ({"exit": 1}, 500, False, []),
        ({"cause": "timeout"}, 500, False, []),
        ({"broken": True}, 500, False, []),
        ({"holds_leftovers": True, "exit": 1}, 101, False, [LEFT]),
        ({"holds_leftovers": True, "exit": 1}, 100, False, []),
        ({"holds_leftovers": True, "exit": 1}, 500, True, []),
        ({"holds_leftovers": True, "exit": NOT_YET_EXIT}, 500, False, []),
    ],
)
def test_only_a_trial_holds_the_files_of_a_failure(attempt, end, free, has_secrets, warnings):
    attempt.free, attempt.staged.has_secrets = free, has_secrets
    assert gists(attempt.end(**end).warnings) == warnings
    assert (attempt.held / "model.pt").exists() == (warnings == [LEFT])


@pytest.mark.parametrize(
    ("end", "free", "is_packed", "warnings"),
    [
        ({}, 500, True, []),
        ({"holds_leftovers": True}, 500, True, []),
        ({"scratch": ("*.pt",)}, 500, False, []),
        ({"exit": 1}, 500, False, []),
        ({"holds_leftovers": True, "is_job": True}, 500, False, [LEFT]),
        ({"holds_leftovers": True, "is_job": True}, 100, True, []),
    ],
)
def test_the_unlisted_files_of_a_success_are_kept(attempt, end, free, is_packed, warnings):
    attempt.free = free
    read = attempt.end(**end)
    assert (read.files is not None, gists(read.warnings)) == (is_packed, warnings)


@pytest.mark.parametrize(("exit", "warnings"), [(0, ["did not keep *.csv:"]), (1, [])])
def test_a_pattern_without_a_match_is_a_warning_of_a_success(attempt, exit, warnings):
    attempt.leaves_out(UNMATCHED)
    assert gists(attempt.end(exit=exit).warnings) == warnings


@pytest.mark.parametrize(("rank", "count"), [(0, 2), (1, 1)])
def test_only_the_first_member_of_a_gang_is_expected_to_save(attempt, rank, count):
    (attempt.folder / "model.pt").unlink()
    attempt.staged.invocation = SimpleNamespace(rank=rank, members=())
    attempt.leaves_out(LINK, UNMATCHED)
    expected = ("did not keep link: a link", "did not keep *.csv: no match")
    assert attempt.end().warnings == expected[:count]


@pytest.mark.parametrize(
    ("encoding", "is_output", "is_partial"),
    [("json", False, True), ("pickle", False, False), ("notebook", True, False)],
)
def test_a_lost_file_fails_the_attempt_and_its_folder_stays(
    attempt, encoding, is_output, is_partial
):
    attempt.leaves_out(LOST)
    value = Value(encoding, b"1", None, 1)
    hint = f"Its files are still on its worker, in {attempt.held}"
    assert attempt.end(value) == ResultRead(
        1,
        output=value if is_output else None,
        partial=value if is_partial else None,
        error=f"could not keep big: too large. {hint}",
        exception=(OUTPUT_NOT_KEPT,),
        broken=True,
        files=KeptFiles(None, 0, 0, "big: too large"),
    )
    assert (attempt.held / "model.pt").read_text() == "weights"
    assert attempt.staged.has_written


def test_a_lost_file_does_not_replace_the_error_of_a_failed_attempt(attempt):
    attempt.leaves_out(LOST)
    read = attempt.end(exit=1)
    assert (read.error, read.broken, gists(read.warnings)) == ("", False, ["could not keep big:"])


def test_a_folder_that_cannot_be_moved_is_not_released(attempt):
    attempt.leaves_out(LOST)
    attempt.held.parent.touch()
    assert attempt.end().error.endswith(f"in {attempt.folder}, until the worker restarts")
    assert attempt.staged.folder is None


def test_a_folder_that_an_earlier_process_has_moved_is_found_again(attempt):
    attempt.held.parent.mkdir()
    attempt.folder.rename(attempt.held)
    assert gists(attempt.end(holds_leftovers=True, exit=1).warnings) == [LEFT]


def test_an_archive_that_is_gone_before_its_upload_is_packed_again(attempt):
    attempt.packs(attempt.archive("first"), attempt.archive("second"))
    attempt.uploads = [False]
    assert attempt.end() == ResultRead(1, files=KeptFiles("second", 70, 1))
    assert attempt.uploaded == ["first", "second"]


@pytest.mark.parametrize(
    ("error", "exit", "waits"),
    [(DISK_FULL, 0, True), (DISK_FULL, 1, False), (OSError(errno.EIO, "full"), 0, False)],
)
def test_only_a_success_waits_and_only_for_room(attempt, error, exit, waits):
    attempt.packs(error, attempt.archive("blob"))
    nothing = KeptFiles(None, 0, 0, "any file: the worker could not store them: full")
    assert attempt.end(exit=exit).files == (KeptFiles("blob", 70, 1) if waits else nothing)
    assert attempt.waiting == ["its files can't be stored yet: full"] * waits


def test_files_are_not_kept_without_the_values_of_the_secrets(attempt):
    attempt.packs(attempt.archive("blob"))
    attempt.staged.has_secrets = True
    assert "could not check them for secrets" in attempt.end().error
    assert attempt.uploaded == []


@pytest.mark.parametrize(
    ("path", "fails"),
    [
        ("work/7/model.pt", True),
        ("work/3/model.pt", True),  # A reused process knows the folder by an earlier name.
        ("work/3.kept/model.pt", True),
        ("work/7x/model.pt", False),
        ("work/7/other.pt", False),
        ("data/7/model.pt", False),
    ],
)
def test_a_result_that_points_to_a_file_of_its_own_folder_fails(attempt, path, fails):
    read = attempt.end(as_json({"at": [f"{attempt.top}/{path}"]}), result_is_read=True)
    assert (read.broken, read.error.startswith("its result points to model.pt")) == (fails, fails)


@pytest.mark.parametrize(("file", "fails"), [("model.pt", True), ("db/shop.duckdb", False)])
def test_a_result_may_point_into_a_dataset(attempt, file, fails):
    (attempt.folder / "db").mkdir()
    (attempt.folder / "db/shop.duckdb").touch()
    flags = {"result_is_read": True, "shown": "/var/w", "datasets": ("db",)}
    assert attempt.end(as_json(f"/var/w/{file}"), **flags).broken == fails


def test_files_that_the_result_carries_are_no_leftovers(attempt):
    (attempt.folder / "out").mkdir()
    for name in ("out/a", "outer"):
        Path(attempt.folder, name).touch()
    (attempt.top / "blob").write_bytes(encode_trailer(Description(carried=("out", "model.pt"))))
    attempt.end(Value("pickle", None, "blob", 1))
    assert attempt.unlisted == ["outer"]


@pytest.mark.parametrize(
    ("files_are_read", "has_succeeded", "lost", "warned"),
    [
        (False, True, [LOST], [LINK, UNMATCHED]),
        (True, True, [LOST, LINK], [UNMATCHED]),
        (True, False, [LOST], []),
    ],
)
def test_a_link_is_a_loss_only_if_a_task_reads_the_files(
    files_are_read, has_succeeded, lost, warned
):
    folder = FolderRecord("/w", files_are_read=files_are_read)
    assert judge(folder, [LOST, LINK, UNMATCHED], [], has_succeeded, str.upper) == (
        "; ".join(f"could not keep {each.name.upper()}: {each.reason}" for each in lost),
        [f"did not keep {each.name.upper()}: {each.reason}" for each in warned],
    )


def test_a_dangling_path_is_harmless_if_no_task_reads_the_result():
    assert judge(FolderRecord("/w"), [], ["a"], True, str) == ("", [])


@pytest.mark.parametrize(
    ("given", "kept", "result_is_read", "files_are_read", "dangles"),
    [
        ("out", "ab", True, True, False),
        ("out", "ab", True, False, True),
        ("out", "a", True, True, True),
        ("/w/out", "ab", True, True, True),
    ],
)
def test_a_relative_path_is_usable_if_its_reader_gets_all_of_its_files(
    given, kept, result_is_read, files_are_read, dangles
):
    folder = FolderRecord("/w", result_is_read, files_are_read)
    written, kept = ["/w/out/a", "/w/out/b", "/w/outer"], {f"/w/out/{name}" for name in kept}
    found = find_dangling(folder, {given: "/w/out", "/w/old": "/w/old"}, written, kept)
    assert found == ["out"] * dangles


def test_the_parts_of_a_split_archive_are_uploaded_and_reported(attempt):
    blob, size, packed = attempt.archive("frame")
    attempt.packs((blob, size, packed._replace(parts=("aa" * 32, "bb" * 32))))
    assert attempt.end().parts == b"\xaa" * 32 + b"\xbb" * 32
    assert attempt.uploaded == ["aa" * 32, "bb" * 32, "frame"]


@pytest.mark.parametrize(("project", "target"), [("", "target"), ("a/b/", "build/dbt")])
@pytest.mark.parametrize(
    "other", ["", "dev.duckdb", "{}/dev.duckdb", "{}/run/a.csv", "logs/a.csv", "web/manifest.json"]
)
def test_the_output_of_dbt_is_not_missed(attempt, project, target, other):
    (attempt.folder / "model.pt").unlink()
    write_files(attempt.folder / project, {"dbt_project.yml": "", "profiles.yml": ""})
    mark_unmodified(str(attempt.folder))
    built = "partial_parse.msgpack manifest.json run/shop/seeds/s.csv compiled/shop/models/a.sql"
    names = ["logs/dbt.log", ".user.yml", "dbt_packages/utils/a.sql", other := other.format(target)]
    names += [f"{target}/{name}" for name in built.split()]
    write_files(attempt.folder / project, dict.fromkeys(filter(None, names), ""))
    assert attempt.end().warnings == ()
    assert attempt.unlisted == ([project + other] if other else [])


def test_files_in_a_model_or_dataset_are_no_leftovers(attempt, monkeypatch):
    write_files(attempt.folder, {"out/a": "", "outer": ""})
    monkeypatch.setenv("GRAMPUS_METRICS", str(attempt.top / "stream"))
    monkeypatch.chdir(attempt.folder)
    mark_stored(["model.pt", "out", attempt.top / "outer"])
    reader = StreamReader()
    assert not list(reader.points((attempt.top / "stream").read_text().splitlines()))
    assert not reader.skipped_names
    attempt.end(stored=reader.stored_paths)
    assert attempt.unlisted == ["outer"]
    time.sleep(0.02)  # Longer than a tick of the file system's clock.
    write_files(attempt.folder, {"model.pt": "trained further", "out/b": ""})
    attempt.end(stored=reader.stored_paths)
    assert sorted(attempt.unlisted) == ["model.pt", "out/b", "outer"]


@pytest.mark.parametrize(
    ("scratch", "named"),
    [
        ("[]", "model.pt, files in .cache/, files in sub/logs/"),
        (".cache", "model.pt, files in sub/logs/"),
        ("[./.cache/, logs]", "model.pt"),
        ("[.cach, /logs, '*.pt', a.log]", "files in .cache/, sub/logs/b.log"),
        ("[.cache, sub/logs, model.pt]", None),
    ],
)
def test_a_folder_is_named_once_unless_it_is_scratch(attempt, scratch, named):
    left = [*(f".cache/{n}/part" for n in range(9)), "sub/logs/a.log", "sub/logs/b.log"]
    write_files(attempt.folder, dict.fromkeys(left, ""))
    write_files(attempt.top, {"code/grampus.yaml": f"project: p\nformat: 3\nscratch: {scratch}"})
    attempt.staged.source = str(attempt.top / "code")
    warnings = attempt.end(holds_leftovers=True, is_job=True).warnings
    assert [text.split(" on its")[0] for text in warnings] == [f"left {named}"] * bool(named)


def test_a_result_that_points_into_scratch_is_still_a_loss(attempt):
    write_files(attempt.top, {"code/grampus.yaml": "scratch: [model.pt]"})
    attempt.staged.source = str(attempt.top / "code")
    assert attempt.end(as_json(str(attempt.folder / "model.pt")), result_is_read=True).broken


def test_a_lost_job_is_held_with_what_it_wrote_above_its_folder(tmp_path):
    write_files(tmp_path / "7.job/a", {"b/7/log": "", "b/models/m": "", "top": ""})
    tracking, folder = AttemptTracking(tmp_path), str(tmp_path / "7.job/a/b/7")
    tracking.hold_lost("r/job.1", FolderRecord(folder, is_job=True), has_secrets=False)
    held = Path(tracking.held_folder("r/job.1"))
    names = {str(each.relative_to(held)) for each in held.rglob("*") if each.is_file()}
    assert names == {"log", "_parent/models/m", "_parent/_parent/top"}
