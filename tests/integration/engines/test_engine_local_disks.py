"""What a helper's executors write to its own disks is refused or found."""

import json
import os
import subprocess
import sys

import pytest

from grampus.system.landlock import abi_version

HELPER = """
import json, os, sys, tempfile
from pathlib import Path
from grampus.system import syscalls
from grampus.tasks.engines.local_disks import LocalDisks, describe_disks
from grampus.tasks.engines.mounts import NewEntries, make_mount_point

method, shared, *paths = sys.argv[1:]
try:
    syscalls.unshare_mounts()
    others = describe_disks()
    for disk in ("/mnt", "/tmp", "/dev/shm"):
        syscalls.mount("none", disk, "tmpfs", 0)
except OSError:
    sys.exit(77)
for folder in ("/mnt/scratch", "/mnt/home/old", "/mnt/home/.tool", "/tmp/old"):
    os.makedirs(folder)
Path("/tmp/lock").touch()
os.chdir("/mnt/scratch")
disks = LocalDisks("/mnt/scratch", {"all": describe_disks(), "root": others, "none": ()}[shared])
watched = [disks]
if method == "mounts":
    read_only = disks.protect_with_mounts()
    make_mount_point("/mnt/other/copy", "/mnt/scratch")
    make_mount_point("/mnt/other/packages", "/mnt/scratch")
    watched += [NewEntries(each, "/mnt/scratch") for each in read_only]
    if disks.has_own_memory:
        watched.append(NewEntries("/dev/shm", "/mnt/scratch", in_memory=True))
else:
    assert disks.protect_with_landlock()
os.write(tempfile.mkstemp()[0], b"scratch")
outcomes = {}
for name in paths:
    path = Path(name).expanduser()
    try:
        path.parent.mkdir(exist_ok=True)
        path.write_text("rows")
    except OSError:
        outcomes[name] = "refused"
    else:
        outcomes[name] = "found" if any(each.find_file() for each in watched) else "written"
        path.write_text("")
print(json.dumps(outcomes))
"""
CACHES = "~/.cache/a", "~/.tool/a", "/mnt/models/a", "~/words/a", "/mnt/hf/a", "/dev/shm/a"
OLD_FOLDERS = "/mnt/out/a", "~/old/a", "/tmp/old/a"
NEW_FOLDERS = "~/out/a", "/tmp/out/a", "/tmp/a", "/tmp/.out/a", "/dev/shm/out/a"


def write(method, *, shared="none", declared="/mnt/models:~/words"):
    if method == "landlock" and abi_version() < 2:
        pytest.skip("This kernel has no Landlock")
    paths = (*CACHES, *OLD_FOLDERS, *NEW_FOLDERS, "/tmp/lock")
    command = [sys.executable, "-c", HELPER, method, shared, *paths]
    env = {"HF_HOME": "/mnt/hf", "HOME": "/mnt/home", "ENGINE_LOCAL_PATHS": declared}
    env = os.environ | env | {"TMPDIR": "/tmp"}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60)
    if done.returncode == 77:
        pytest.skip("This machine forbids user namespaces")
    return done.stderr if done.returncode else json.loads(done.stdout)


@pytest.mark.parametrize(("method", "of_new"), [("mounts", "found"), ("landlock", "refused")])
def test_only_caches_and_shared_disks_are_written_in_silence(method, of_new):
    expected = {
        "/tmp/lock": "found",
        **dict.fromkeys(CACHES, "written"),
        **dict.fromkeys(OLD_FOLDERS, "refused"),
        **dict.fromkeys(NEW_FOLDERS, of_new),
    }
    assert write(method) == write(method, shared="root") == expected
    assert set(write(method, shared="all").values()) == {"written"}
    assert set(write(method, declared="/").values()) == {"written"}


def test_a_relative_path_is_refused():
    assert "has 'models': use absolute paths" in write("mounts", declared="models")
