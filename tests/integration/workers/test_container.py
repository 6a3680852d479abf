"""Volumes, CPU quotas and PID 1, as containers provide them."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from msgspec.structs import replace

from grampus.cluster.machine_load import Groups
from grampus.config import load_config
from grampus.errors import FolderError
from grampus.processes.container import fit_to_container
from grampus.storage import secret_file
from grampus.storage.data_folder import ENTROPY, DataFolder


def start(folder):
    DataFolder.open(folder, machine="m", entropy=os.urandom(ENTROPY)).close()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make such a volume")
@pytest.mark.parametrize("mode", [0o2775, 0o777, 0o1777])
def test_a_writable_volume_of_root_is_accepted(mode):
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        os.chmod(name, mode)
        os.seteuid(10001)
        try:
            start(Path(name))
            start(Path(name))
        finally:
            os.seteuid(0)
        assert {each.stat().st_mode & 0o077 for each in Path(name).iterdir()} == {0}


def test_added_group_rights_are_taken_back(tmp_path, caplog):
    data, outside = tmp_path / "data", tmp_path / "outside"
    start(data)
    (data / "tls").mkdir(mode=0o700)
    for name, mode in (("token", 0o600), ("tls/key", 0o600), ("exposed", 0o644)):
        secret_file.write(data / name, b"secret", mode)
    secret_file.write(outside, b"", 0o660)
    (data / "link").symlink_to(outside)
    subprocess.run(["chmod", "-R", "g+rwX", data], check=True)
    start(data)
    start(data)
    assert secret_file.read(data / "token") == secret_file.read(data / "tls/key") == b"secret"
    modes = [each.stat().st_mode & 0o777 for each in (data, data / "ledger", outside)]
    assert modes == [0o700, 0o700, 0o660]
    assert caplog.text.count("removed the group rights") == 1
    with pytest.raises(FolderError, match="can be read by others"):
        secret_file.read(data / "exposed")


@pytest.mark.parametrize(
    ("quota", "option", "slots"),
    [("50000", None, 1), ("250000", None, 3), ("900000", None, 8), ("max", None, 8), ("1", "8", 8)],
)
def test_default_slots_follow_the_cpu_quota(tmp_path, quota, option, slots):
    (tmp_path / "cpu.max").write_text(f"{quota} 100000\n")
    (tmp_path / "mine").write_text("0::/\n")
    config = replace(load_config({"data": tmp_path, "slots": option}, {}), slots=8)
    assert fit_to_container(config, Groups(tmp_path, tmp_path / "mine")).slots == slots


AS_INIT = """
import os, signal, subprocess, sys, time
from grampus.system.init_process import fork_if_init

assert os.getpid() == 1
fork_if_init()
orphan = int(subprocess.check_output("sleep 0.05 & echo $!", shell=True))
while os.path.exists(f"/proc/{orphan}"):
    time.sleep(0.01)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
os.kill(1, signal.SIGTERM)
time.sleep(30)
"""


def test_pid_1_reaps_orphans_and_passes_on_signals_and_the_exit_code():
    private = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
    if subprocess.run([*private, "true"], capture_output=True, check=False).returncode:
        pytest.skip("this user cannot make a PID namespace")
    ended = subprocess.run([*private, sys.executable, "-c", AS_INIT], timeout=50, check=False)
    assert ended.returncode == 7
