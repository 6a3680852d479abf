"""Which of a node's paths are hidden from tasks, and when. Nothing is really mounted."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from grampus.ledger.access.events import AccessChanged
from grampus.processes import hidden_data
from grampus.worker.process.hidden_data import (
    PATHS_FILE,
    SUPPORT_FILE,
    HiddenPaths,
    PathsFile,
    hide_paths,
)


@pytest.fixture
def node(tmp_path, monkeypatch):
    top = tmp_path.resolve()
    (top / "data/worker").mkdir(parents=True)
    others = ("state", "log_dir", "tls_key", "bucket_file", "checkpoint_dir", "backup_dir")
    config = SimpleNamespace(data=top / "data", hide_data=True, **{n: top / n for n in others})
    node = SimpleNamespace(top=top, config=config, has_users=True, by_default=False, replica=Mock())
    monkeypatch.setattr(hidden_data, "has_users", lambda _: node.has_users)
    monkeypatch.setattr(hidden_data, "hides_data_by_default", lambda _: node.by_default)
    monkeypatch.setattr(hidden_data, "home_folder", lambda _: top / "home")
    monkeypatch.setenv("TMPDIR", str(top / "tmp"))
    node.start = lambda: hidden_data.keep_data_hidden(config, Mock(), node.replica, "history")
    monkeypatch.setattr(hidden_data, "read_setting", lambda _: None)
    node.file = config.data / PATHS_FILE
    return node


def listed(node):
    paths = msgspec.json.decode(node.file.read_bytes(), type=HiddenPaths)
    top = f"{node.top}/"
    return [
        {each.removeprefix(top) for each in group if each.startswith(top)}
        for group in (paths.hidden, paths.kept)
    ]


@pytest.mark.parametrize(
    ("setting", "has_users", "by_default", "hides"),
    [
        (True, True, False, True),
        (True, False, False, False),
        (False, True, True, False),
        (None, True, True, True),
        (None, True, False, False),
    ],
)
def test_the_setting_and_the_users_decide(node, setting, has_users, by_default, hides):
    node.config.hide_data, node.has_users, node.by_default = setting, has_users, by_default
    node.file.write_text("of an earlier start")
    node.start()
    assert node.file.exists() == hides
    assert not hides or "data" in listed(node)[0]


def test_the_first_user_hides_the_data(node):
    node.has_users = False
    node.start()
    node.has_users = True
    [on_commit] = node.replica.subscribe.call_args.args
    on_commit(1, [object(), AccessChanged(revision=1, at=0, who="ann")])
    assert node.file.exists()


def test_everything_with_secrets_is_hidden_even_on_another_disk(node):
    (node.config.data / "ledger").symlink_to(node.top / "disk")
    node.start()
    inner = (
        "backups",
        "token",
        "log",
        "logs",
        "mlflow",
        "snapshots",
        f"worker/{hidden_data.SOCKET}",
    )
    outer = {"data", "disk", "state", "log_dir", "tls_key", "bucket_file", "backup_dir"}
    assert listed(node) == [
        outer | {f"data/{name}" for name in inner},
        {"data/worker", "data/blobs", "data/tls/ca.pem", "checkpoint_dir", "tmp", "home"},
    ]


def test_backups_in_a_shared_folder_are_hidden_before_the_first_one(node, monkeypatch):
    before_backup = node.start()
    bucket = SimpleNamespace(url=f"file://{node.top}/bucket")
    monkeypatch.setattr(hidden_data, "read_setting", lambda _: bucket)
    asyncio.run(before_backup())
    assert "bucket/history/backups" in listed(node)[0]
    assert (node.top / "bucket/history/backups").is_dir()


def test_a_home_in_the_data_folder_keeps_only_its_dot_folders(node):
    (node.top / "home").symlink_to(node.config.data)
    (node.config.data / ".netrc").touch()
    node.start()
    dotted = {each for each in listed(node)[1] if "/." in each}
    assert dotted == {"data/.cache", "data/.config", "data/.local"}


def test_the_warden_sees_each_change_once_and_a_damaged_file_every_time(node):
    view = PathsFile(str(node.config.data / "worker"), True)
    assert view.read_change() is None
    node.file.write_text('{"hidden": ["/a"]}')
    assert [view.read_change(), view.read_change()] == [HiddenPaths(("/a",)), None]
    node.file.write_text("{")
    for _ in range(2):
        with pytest.raises(msgspec.DecodeError):
            view.read_change()
    node.file.unlink()
    assert view.read_change() == HiddenPaths()


def test_the_warden_records_whether_it_can_hide(tmp_path):
    for can_hide in (True, False):
        PathsFile(str(tmp_path), can_hide)
        assert (tmp_path / SUPPORT_FILE).exists() == can_hide


def test_a_folder_is_covered_then_refilled_then_made_read_only(node):
    data, key, mounts = node.config.data, node.top / "key", []
    key.touch()

    def mount(source, target, kind, flags, options):
        mounts.append((target.decode(), kind, flags))
        if kind == b"tmpfs":
            data.rename(node.top / "covered")
            data.mkdir()

    hidden, kept = (key, data, node.top / "missing"), (data / "worker", data / "missing", node.top)
    hide_paths(HiddenPaths(tuple(map(str, hidden)), tuple(map(str, kept))), mount)
    read_only, remount, bind, recursive = 1, 32, 0x1000, 0x4000
    assert mounts == [
        (str(data), b"tmpfs", 0),
        (f"{data}/worker", None, bind | recursive),
        (str(key), None, bind),
        (str(data), None, remount | bind | read_only),
    ]
