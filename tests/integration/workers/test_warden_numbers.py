"""Processes of attempts that run side by side have different numbers, as users are used to it:
`/tmp/work.$$` is a file of one's own."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.support.processes.warden_ground import Ground, interpreter, play

KIND = "pid-namespace"
#: Two processes make a file each. With `set -C` an existing file is an error.
WRITE = """
set -C
echo "$0" > "$1/work.$$" || exit 1
sh -c 'set -C; echo "$0" > "$1/work.$$"' "$0" "$1" || exit 1
sleep "$2"
read -r found < "$1/work.$$"
test "$found" = "$0"
"""


def test_pids_are_unique_among_slots_and_workers(tmp_path: Path) -> None:
    """Files that earlier attempts have left are not reused either."""
    shared = tmp_path / "shared"
    shared.mkdir()

    async def write(ground: Ground, word: str) -> None:
        for n in range(1, 13):
            nap = "0.2" if n <= 4 else "0"
            ground.launch(n, "/bin/sh", "-c", WRITE, f"{word}{n}", str(shared), nap)
        for n in range(1, 13):
            assert (await ground.ended(n)).exit == 0, ground.file(n, "err").read_text()

    async def story(ground: Ground) -> None:
        other = Ground(tmp_path / "other", KIND, 4, 1 << 20)
        await other.start()
        try:
            await asyncio.gather(write(ground, "a"), write(other, "b"))
        finally:
            await other.client.stop(0)

    play(story, tmp_path, KIND)
    assert len(list(shared.iterdir())) == 48


def test_reuses_pids_within_the_range_of_the_slot(tmp_path: Path) -> None:
    # 2048 of 4194304 PIDs.
    narrow = "from grampus.worker.process.pids import pid_range\npid_range._WIDE_PARTS = 2048"
    narrow += "\npid_range._NARROW_PARTS = 2048"  # Other nodes may hold all the wide ranges.
    script = "i=0; while [ $i -lt 2200 ]; do sh -c 'echo $$'; i=$((i + 1)); done"

    async def story(ground: Ground) -> None:
        for n in (1, 2):
            ground.sh(n, script)
        parts = []
        for n in (1, 2):
            assert (await ground.ended(n, 60)).exit == 0
            numbers = {int(line) for line in ground.file(n, "out").read_text().split()}
            parts.append({number // 2048 for number in numbers})
        assert [len(part) for part in parts] == [1, 1]
        assert parts[0] != parts[1]

    play(story, tmp_path, KIND, python=interpreter(tmp_path, narrow))
