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
from grampus.tasks.engines.mounts import NewEntries

method, is_same_machine, *paths = sys.argv[1:]
try:
    syscalls.unshare_mounts()
    for disk in ("/mnt", "/tmp"):
        syscalls.mount("none", disk, "tmpfs", 0)
except OSError:
    sys.exit(77)
for folder in ("/mnt/scratch", "/mnt/home/old", "/mnt/home/.tool", "/tmp/old"):
    os.makedirs(folder)
Path("/tmp/lock").touch()
os.chdir("/mnt/scratch")
disks, watched = LocalDisks("/mnt/scratch", describe_disks() if is_same_machine else ()), []
if method == "mounts":
    watched = [NewEntries(each, "/mnt/scratch") for each in disks.protect_with_mounts()]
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
CACHES = "~/.cache/a", "~/.tool/a", "/mnt/models/a", "~/words/a", "/tmp/lock", "/mnt/scratch/a"
OLD_FOLDERS = "/mnt/out/a", "~/old/a", "/tmp/old/a"
NEW_FOLDERS = "~/out/a", "/tmp/out/a", "/tmp/a"


def write(method, *, is_same_machine=False, declared="/mnt/models:~/words"):
    if method == "landlock" and abi_version() < 2:
        pytest.skip("This kernel has no Landlock")
    paths = (*CACHES, *OLD_FOLDERS, *NEW_FOLDERS)
    command = [sys.executable, "-c", HELPER, method, "yes" * is_same_machine, *paths]
    env = {"PATH": os.defpath, "HOME": "/mnt/home", "ENGINE_LOCAL_PATHS": declared}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60)
    if done.returncode == 77:
        pytest.skip("This machine forbids user namespaces")
    return done.stderr if done.returncode else json.loads(done.stdout)


@pytest.mark.parametrize(("method", "of_new"), [("mounts", "found"), ("landlock", "refused")])
def test_only_caches_and_shared_disks_are_written_in_silence(method, of_new):
    assert write(method) == {
        **dict.fromkeys(CACHES, "written"),
        **dict.fromkeys(OLD_FOLDERS, "refused"),
        **dict.fromkeys(NEW_FOLDERS, of_new),
    }
    assert set(write(method, is_same_machine=True).values()) == {"written"}
    assert set(write(method, declared="/").values()) == {"written"}


def test_a_relative_path_is_refused():
    assert "has 'models': use absolute paths" in write("mounts", declared="models")
