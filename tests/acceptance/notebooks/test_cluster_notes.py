"""Every server of a cluster has the notes, also after one is killed."""

from __future__ import annotations

import io
import os
from contextlib import ExitStack
from pathlib import Path

import pytest

from grampus.domain.note_sync import Edit
from grampus.errors import ConditionFailed
from tests.support.processes.cluster import site
from tests.support.processes.node import until

pytestmark = pytest.mark.raft


def test_a_note_outlives_the_server_that_saved_it(tmp_path: Path) -> None:
    with site(tmp_path) as ground:
        ground.grow("abc")
        with ground.client(servers="a") as client:
            client.notes.put("reports/n.txt", "one")
            seen = client.notes.get("reports/n.txt")
            client.notes.put("reports/n.txt", "two", tag=seen.tag)
        with ground.client(servers="b") as client:
            hashes = [each.hash for each in client.notes.history("reports/n.txt")]
            other = client.notes.get("reports/n.txt")
        # Each server has the bytes of both versions as files of its own.
        stores = [ground.folder_of(name) / "blobs" for name in "abc"]
        files = [store / hash[:2] / hash for store in stores for hash in hashes]
        assert len(files) == 6
        until(lambda: all(file.exists() for file in files))
        # Each server tells of a save that another one has just answered.
        with ExitStack() as stack:
            clients = [stack.enter_context(ground.client(servers=name)) for name in "abc"]
            cursor = clients[0].notes.sync.changes("copy").cursor
            clients[0].notes.make_folder("copy")
            for number in range(12):
                path = clients[number % 3].notes.put(f"copy/{number}", "x").path
                answer = clients[(number + 1 + number // 6) % 3].notes.sync.changes("copy", cursor)
                assert (answer.entries[-1].path, answer.restored) == (path, False)
                cursor = answer.cursor
            large = os.urandom(20_000_000)
            hash, size = clients[0].notes.sync.upload(io.BytesIO(large))
            clients[1].notes.put_piece("pieces", b"one ", upload="u", number=1)
            clients[0].notes.put_piece("pieces", b"two ", upload="u", number=2)
        ground.kill("a")
        with ground.client(servers="bc") as client:
            edit = Edit("copy/large", "save", 0, hash, size)
            assert (
                until(lambda: client.notes.sync.change([edit], author="ann"))[0].outcome == "done"
            )
            assert client.notes.get("copy/large").content == large
            client.notes.put_piece("pieces", b"three", upload="u", number=-1)
            assert client.notes.get("pieces").text == "one two three"
            assert until(lambda: client.notes.get("reports/n.txt").text) == "two"
            client.notes.put("reports/n.txt", "three", tag=other.tag)
            with pytest.raises(ConditionFailed):
                client.notes.put("reports/n.txt", "four", tag=seen.tag)
