"""What `grampus run ssh-setup` writes, and what the worker makes of a login."""

import os
import re
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import patch

import msgspec
import pytest

from grampus.cli.options import Connect
from grampus.cli.run.visits import commands
from grampus.cli.run.visits.ssh import read_login, restore_case, set_up, split_host
from grampus.errors import Refused, UsageError
from grampus.protocol.visits import SshLogin
from grampus.worker.visits import sshd

CONTEXT = SimpleNamespace(find_root=lambda: SimpleNamespace(params={}))
OWN = b"Host *\r\n  User caf\xe9"


@pytest.mark.parametrize("before", [b"", OWN, b"Host gpu\nLINE\n"])
def test_the_set_up_adds_one_line_at_the_top_and_keeps_its_keys(tmp_path, before):
    folder, link, real = tmp_path / "my keys", tmp_path / "config", tmp_path / "dotfile"
    line = f'Include "{folder}/config"'.encode()
    real.write_bytes(before.replace(b"LINE", line))
    real.chmod(0o640)
    link.symlink_to(real)
    assert set_up(folder, link, [])
    login = read_login(folder, "task@last.grampus")
    assert not set_up(folder, link, ["--ca=100%"])
    assert read_login(folder, "task@last.grampus") == login
    assert real.read_bytes() == line + b"\n" + before.replace(b"LINE\n", b"")
    assert link.is_symlink()
    assert [x.stat().st_mode & 0o777 for x in (real, folder / "user_key")] == [0o640, 0o600]
    assert "--ca=100%% " in (folder / "config").read_text()


def test_ssh_has_the_servers_and_the_state_folder_of_the_set_up(tmp_path, monkeypatch):
    def choose(connect, *_):
        raise Refused(f"{connect.config().state}")

    monkeypatch.setattr(commands, "_choose_task_or_kernel", choose)
    env = {"GRAMPUS_STATE": f"{tmp_path}/s", "GRAMPUS_CLUSTER_SERVERS": "a:1,b:2"}
    with patch.dict(os.environ, env):
        commands.ssh_setup(Connect(CONTEXT), tmp_path / "config")
    assert " --server=https://a:1,https://b:2 " in (tmp_path / "s/ssh/config").read_text()
    with pytest.raises(Refused, match=f"^{tmp_path}/s$"):
        commands.exec_(Connect(CONTEXT), "task@last.grampus", ssh=tmp_path / "s/ssh")


def test_what_cannot_be_set_up_is_refused_with_advice(tmp_path):
    with pytest.raises(UsageError, match=r"misread the '%'.*GRAMPUS_STATE"):
        set_up(tmp_path / "100%", tmp_path / "config", [])
    with pytest.raises(UsageError, match="run `grampus run ssh-setup`"):
        read_login(tmp_path, "task@last.grampus")
    assert not list(tmp_path.iterdir())
    with pytest.raises(UsageError, match="first line yourself: Include"):
        set_up(tmp_path / "keys", tmp_path, [])
    (tmp_path / "keys/host_key").write_text("damaged")
    with pytest.raises(UsageError, match="Delete it"):
        set_up(tmp_path / "keys", tmp_path / "config", [])


def test_a_host_names_a_run_and_a_task():
    assert split_host("task@last.grampus") == ("last", None)
    assert split_host("task@Fit.1.k3x7.grampus") == ("k3x7", "Fit.1")


def test_the_proxy_command_needs_no_more_than_openssh_8_0(tmp_path):
    set_up(tmp_path, tmp_path / "own", [])
    assert set(re.findall("%(.)", (tmp_path / "config").read_text())) <= set("%hpr")


def test_a_task_gets_back_the_capitals_that_ssh_has_removed():
    names = ["Fit", "load", "Load", "score"]
    found = [restore_case(task, names) for task in ("fit", "fit.1", "score", "other.2")]
    assert found == ["Fit", "Fit.1", "score", "other.2"]
    with pytest.raises(UsageError, match=r"load and Load.*run exec --task"):
        restore_case("load", names)


@pytest.mark.parametrize("user", ["", "a:b", "a\n"])
def test_a_name_must_fit_in_the_list_of_accounts(user):
    with pytest.raises(msgspec.ValidationError):
        msgspec.json.decode(msgspec.json.encode(SshLogin(user, "", "", "")), type=SshLogin)


def test_a_session_has_the_variables_of_the_task_and_the_terminal_of_the_connection(tmp_path):
    env = {"TEXT": "it's\n`x` $y", "TERM": "dumb", "a.b": "1", "UID": "7"}
    script = sshd.session_script(env, str(tmp_path), ["/bin/sh"])
    given = {"TERM": "xterm", "SSH_ORIGINAL_COMMAND": 'echo "$TEXT" $TERM $SHELL $PWD'}
    found = subprocess.check_output(["/bin/sh", "-c", script], env=given, text=True)
    assert found == f"it's\n`x` $y xterm /bin/sh {tmp_path}\n"


def test_a_missing_program_is_named_with_its_package(tmp_path, monkeypatch):
    monkeypatch.setattr(sshd, "_SBIN", ())
    programs = tmp_path / "bin/sshd", tmp_path / "libexec/sftp-server"
    for program, text in zip(programs, ("sshd is missing", "no sftp-server"), strict=True):
        with pytest.raises(Refused, match=f"{text}: install the package openssh-server"):
            sshd._find_programs(str(tmp_path / "bin"))
        program.parent.mkdir()
        program.touch(0o755)
    assert sshd._find_programs(str(tmp_path / "bin")) == tuple(map(str, programs))


def test_the_sshd_of_the_system_comes_before_one_among_the_packages(tmp_path, monkeypatch):
    for prefix in ("system", "conda"):
        for name in ("bin/sshd", "libexec/sftp-server"):
            (program := tmp_path / prefix / name).parent.mkdir(parents=True)
            program.touch(0o755)
    monkeypatch.setattr(sshd, "_SBIN", (f"{tmp_path}/system/bin",))
    assert sshd._find_programs(f"{tmp_path}/conda/bin")[0] == f"{tmp_path}/system/bin/sshd"


#: Its thread answers as `nscd` does for a name that the machine lacks.
WITH_NSCD = """
import os, pwd, socket, struct, threading
from grampus.worker.visits import sshd

def deny(server):
    while True:
        with server.accept()[0] as client:
            client.recv(4096)
            client.send(struct.pack("9i", 2, *[0] * 8))

assert sshd._enter_own_mounts() and sshd._mount("run", "/var/run", 0, b"tmpfs")
os.mkdir("/var/run/nscd")
server = socket.create_server("/var/run/nscd/socket", family=socket.AF_UNIX)
threading.Thread(target=deny, args=[server], daemon=True).start()
sshd._add_account("visitor", "/")
print(pwd.getpwnam("visitor").pw_shell)
"""


def test_a_cache_of_the_machines_accounts_does_not_hide_the_added_one():
    unshare = ["unshare", "--map-root-user", "--mount"]
    if subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("needs namespaces")
    assert subprocess.check_output([*unshare, sys.executable, "-c", WITH_NSCD]) == b"/bin/sh\n"


@pytest.mark.parametrize(
    ("shell", "text"),
    [
        (None, f"add the user ID {os.geteuid()} "),
        ("/usr/sbin/nologin", "usermod -s /bin/sh gpu"),
        ("/bin/sh", "connect to gpu@last.grampus"),
    ],
)
def test_without_namespaces_the_workers_account_has_to_do(monkeypatch, shell, text):
    accounts = {os.geteuid(): SimpleNamespace(pw_uid=7, pw_name="gpu", pw_shell=shell)}
    monkeypatch.setattr(sshd.pwd, "getpwuid", (accounts if shell else {}).__getitem__)
    with pytest.raises(Refused, match=text):
        sshd._check_account(SshLogin("task", "last.grampus", "", ""))
