"""Limits of attempts: by the cgroups of this machine, by watching, and by cgroup v2 in QEMU."""

from __future__ import annotations

import asyncio
import glob
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from grampus.worker.process.cgroup import own_folders
from grampus.worker.process.limits import homes as homes_module
from grampus.worker.process.limits.homes import find_homes
from tests.integration import limit_stories

#: Prints the files that a warden and the stories need.
LIST_FILES = """import sys, runpy, shutil, encodings.ascii, encodings.idna
import grampus.worker.warden.main, limit_stories
for module in list(sys.modules.values()):
    print(getattr(module, "__file__", None) or "", getattr(module, "__cached__", None) or "")"""
#: Does what systemd does for `StartTransientUnit`.
BUSCTL = """#!/bin/sh
for word; do case $word in *.scope) scope=/sys/fs/cgroup/$word;; esac; done
mkdir "$scope" && echo $PPID > "$scope/cgroup.procs"
"""
INIT = """#!/bin/sh
export PATH=/bin PYTHONDONTWRITEBYTECODE=1
mkdir -p /proc /sys /dev /tmp /run/systemd/system
mount -t proc p /proc; mount -t sysfs s /sys; mount -t devtmpfs d /dev
mount -t cgroup2 c /sys/fs/cgroup; cd /sys/fs/cgroup
echo +memory +cpu > cgroup.subtree_control; mkdir node tasks; echo 0 > node/cgroup.procs
for setting in /sys/fs/cgroup/tasks systemd; do {python} {stories} /tmp/worker $setting; done
cat /tmp/worker/warden.log; poweroff -f
"""


def test_watching_limits_memory(tmp_path):
    asyncio.run(limit_stories.tell(str(tmp_path), "none", "watched"))


def test_cgroup_v1_limits_memory_and_processors(tmp_path):
    if not any(os.access(each, os.W_OK) for each in own_folders("memory")[:1]):
        pytest.skip("this user has no cgroup v1 for memory in which folders can be made")
    asyncio.run(limit_stories.tell(str(tmp_path), "auto", "cgroup v1"))


def test_a_folder_that_is_no_cgroup_gives_a_reason(tmp_path):
    homes, why = find_homes(str(tmp_path), "i")
    assert (homes.kind, why) == ("watched", f"{tmp_path} is not a folder of cgroup v2")


def test_tasks_leave_their_unit_only_if_the_setting_says_so(monkeypatch):
    def enter_scope(instance):
        raise OSError("systemd was asked")

    monkeypatch.setattr(homes_module, "own_folders", lambda controller="": [])
    monkeypatch.setattr(homes_module, "_enter_scope", enter_scope)
    assert "set cgroup to systemd" in find_homes("auto", "i")[1]
    assert find_homes("systemd", "i")[1] == "systemd was asked"


def test_a_login_session_is_not_left_for_a_scope_that_ends_at_logout(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 65534)
    user = "/no/cgroup/user.slice/user-65534.slice"
    homes_module._check_may_leave(f"{user}/user@65534.service/app.slice/grampus.service")
    with pytest.raises(OSError, match=r"enable-linger|has no name"):
        homes_module._check_may_leave(f"{user}/session-2.scope")


@pytest.mark.peers
@pytest.mark.timeout(900)
def test_cgroup_v2_limits_memory_and_processors_in_qemu(tmp_path):
    kernels = [os.environ.get("LINUX_KERNEL", ""), *glob.glob("/boot/vmlinuz-*")]
    kernel = next((each for each in kernels if os.access(each, os.R_OK)), None)
    busybox = shutil.which("busybox")
    if not (kernel and busybox and shutil.which("qemu-system-x86_64")):
        pytest.skip(
            "needs: apt-get install qemu-system-x86 busybox-static, and a kernel in /boot or"
            " $LINUX_KERNEL, such as that of linux-image-cloud-amd64"
        )
    initrd = make_initrd(tmp_path, busybox)
    command = ["qemu-system-x86_64", "-m", "1024", "-nographic", "-nic", "none", "-no-reboot"]
    command += [
        "-kernel",
        kernel,
        "-initrd",
        initrd,
        "-append",
        "console=ttyS0 loglevel=0 panic=-1",
    ]
    with (tmp_path / "console").open("wb") as console:
        subprocess.run(command, stdin=subprocess.DEVNULL, stdout=console, timeout=840)
    said = (tmp_path / "console").read_text(errors="replace")
    assert "passed with /sys/fs/cgroup/tasks" in said, said
    assert "passed with systemd" in said, said


def make_initrd(folder: Path, busybox: str) -> Path:
    """Returns a file system with busybox, and with this Python and Grampus at their paths."""
    root, stories = folder / "root", Path(limit_stories.__file__)
    listed = subprocess.check_output([sys.executable, "-c", LIST_FILES], cwd=stories.parent)
    extensions = [each for each in listed.split() if each.endswith(b".so")]
    linked = subprocess.check_output(["ldd", sys.executable, *extensions])
    files = {*os.fsdecode(listed + linked).split(), sys.executable, f"{sys.prefix}/pyvenv.cfg"}
    files |= {os.path.realpath(sys.executable), *glob.glob(f"{sys.prefix}/lib/*/*/*grampus*.pth")}
    files |= {each.replace("/main.py", "/__main__.py") for each in files}
    for file in filter(lambda each: os.path.isabs(each) and os.path.isfile(each), files):
        (target := root / file[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(file, target)
    (root / "bin").mkdir(exist_ok=True)
    shutil.copy(busybox, root / "bin/busybox")
    for name in ("sh", "mkdir", "mount", "sleep", "true", "cat", "poweroff"):
        (root / "bin" / name).symlink_to("busybox")
    init = INIT.format(python=sys.executable, stories=stories)
    for name, text in (("init", init), ("bin/busctl", BUSCTL)):
        (root / name).write_text(text)
        (root / name).chmod(0o755)
    packing = f"find . | {busybox} cpio -o -H newc > ../initrd"
    subprocess.run(packing, shell=True, cwd=root, check=True, capture_output=True)
    return folder / "initrd"
