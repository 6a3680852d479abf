"""A job's files are its own, and don't vanish."""

import io
import os
import subprocess
import tarfile
from pathlib import Path

import pytest

from grampus.cli.run.tracking import files
from grampus.errors import NotFound
from grampus.worker.visits.sshd import session_script
from tests.support.processes.node import Ground, until


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("node"))
    (ground.folder / "src").mkdir()
    ground.write("src/train.sh", "")
    with ground.up():
        yield ground


def submit(ground, *options, command):
    folder = ("--folder", str(ground.folder / "src"))
    return ground.cli("submit", *folder, *options, "--", "sh", "-c", command)


def kept(ground, task="job"):
    target = ground.folder / f"kept-{os.urandom(4).hex()}"
    ground.cli("run", "files", "last", task, "--to", str(target))
    return {str(x.relative_to(target)): x.read_text() for x in target.rglob("*") if x.is_file()}


def test_each_trial_keeps_what_it_writes_above_its_folder(ground):
    command = "mkdir ../models && printf {C} >../models/model && printf {C} >>../../log"
    done = submit(ground, "--each", "C=0,1,2", "--max-parallel", "1", command=command)
    assert done.returncode == 0, done.stderr
    names = "_parent/models/model", "_parent/_parent/log"
    assert kept(ground) == {f"{n}/{name}": str(n) for n in range(3) for name in names}

    done = submit(ground, "--max-kept", "1K", command="head -c 2000 /dev/zero >../big")
    assert done.returncode != 0
    assert "submit from the folder above" in done.stderr


def test_many_files_of_any_size_come_in_one_request(ground, tmp_path, monkeypatch):
    sizes = {f"out/é {size}": size for size in (0, 1, 511, 512, 513, 2**20 - 1, 2**20, 2**21 + 1)}
    sizes |= {"outer": 600_000, "n" * 200: 600_000}
    lines = [f"yes '{name}' | head -c {size} >'{name}'" for name, size in sizes.items()]
    assert submit(ground, command="; ".join(["mkdir out", *lines])).returncode == 0
    expected = {
        name: (f"{name}\n" * (size // 5 + 1)).encode()[:size] for name, size in sizes.items()
    }
    with ground.client() as client:
        monkeypatch.setattr(type(client), "download_file", pytest.fail)
        (run,) = client.runs(limit=1)
        source = files._Source("job", "", client.files(run, "job"))
        saved = files._download(client, run.id, [source], ["*"], str(tmp_path), False)
        assert {name: path.read_bytes() for name, path in saved.items()} == expected
        with tarfile.open(fileobj=io.BytesIO(client.read_file(run, "job", "out/"))) as folder:
            assert sorted(folder.getnames()) == sorted(x for x in sizes if x.startswith("out/"))
        with pytest.raises(NotFound, match="no files in other/"):
            client.read_file(run, "job", "other/")


def test_a_job_keeps_a_list_of_what_it_has_installed(ground):
    command = (
        "cd $VIRTUAL_ENV/lib/*/site-packages"
        " && mkdir Blue_Whale-1.0.dist-info blue_whale own-2.dist-info"
        " && touch own-2.dist-info/direct_url.json"
    )
    assert submit(ground, command=command).returncode == 0
    assert kept(ground) == {"_installed/requirements.txt": "blue-whale==1.0\nown\n"}


def test_a_failed_job_keeps_what_it_wrote_to_a_dataset(ground):
    writes = ("--writes", "weights=out")
    assert submit(ground, *writes, command="printf 1 >out/old; printf 1 >log").returncode == 0
    assert kept(ground) == {"log": "1"}
    assert submit(ground, *writes, command="printf 2 >out/new; exit 3").returncode == 3
    assert kept(ground) == {"out/new": "2"}
    assert submit(ground, "--reads", "weights=in", command="ls in").stdout == "old\n"


def test_a_login_says_where_the_edits_of_a_lost_attempt_are(tmp_path):
    ground, note = Ground(tmp_path), tmp_path / "note"
    command = f'echo "$GRAMPUS_ATTEMPT" >edit; printf "$GRAMPUS_EARLIER_FILES" >{note}; sleep 600'
    node = ground.start()
    try:
        node.ready()
        ground.wait_for_version()
        assert ground.cli("submit", "--no-folder", "-d", "--", "sh", "-c", command).returncode == 0
        until(note.exists)
    finally:  # As in a power cut.
        node.kill()
        ground.kill_all()
    with ground.up():
        until(note.read_text)
        script = session_script({"GRAMPUS_EARLIER_FILES": note.read_text()}, "/", ["true"])
        said = subprocess.run(["sh", "-c", script], capture_output=True, text=True).stderr
        assert "grampus run files" in said
        held = Path(said.split()[-1])
        until(lambda: [x.read_text() for x in held.parent.glob(f"{held.name}/edit")] == ["1\n"])
