"""OpenSSH uses the files in `HOME` where the account's own home is of no use."""

import os
import shutil
import subprocess
from types import SimpleNamespace

import pytest

from grampus.worker.staging.ssh import launchers
from grampus.worker.staging.ssh.settings import write_settings

pytestmark = pytest.mark.skipif(not shutil.which("ssh"), reason="it needs OpenSSH's client")


@pytest.fixture
def home(tmp_path):
    (tmp_path / "a home/.ssh").mkdir(parents=True)
    return tmp_path / "a home"


@pytest.fixture
def variables(home, tmp_path, monkeypatch):
    def variables(entry="/nonexistent", closed=(), has_includes=False):
        monkeypatch.setattr(launchers, "_may_refuse_includes", lambda: has_includes)
        monkeypatch.setattr(launchers.pwd, "getpwuid", lambda _: SimpleNamespace(pw_dir=entry))
        given = {"PATH": f"/first:{os.environ['PATH']}", "HOME": str(home)}
        return launchers.with_ssh(given, tmp_path / "launchers", closed)

    return variables


def settings(*arguments, env=None):
    """`-G` prints them, and connects to nothing."""
    return subprocess.check_output(["ssh", "-G", *arguments], env=env, text=True).splitlines()


def test_keys_hosts_and_settings_come_from_home(home, variables):
    (home / ".ssh/id_ed25519").touch()
    (home / ".ssh/config").write_text("Include *.conf ~/more\nHost other\n Port 1\n")
    (home / ".ssh/a.conf").write_text("Host git\r\n identityfile=~/.ssh/deploy # Anna's\r\n")
    (home / "more").write_text('Host git\n Port 2\n CertificateFile "%d/a b"')
    assert {
        "port 2",
        f"identityfile {home}/.ssh/deploy",
        f"identityfile {home}/.ssh/id_ed25519",
        f"certificatefile {home}/a b",
        f"userknownhostsfile {home}/.ssh/known_hosts",
    } <= set(settings("git", env=variables()))
    assert "port 22" in settings("-F", "none", "git", env=variables())
    assert "userknownhostsfile /x" in settings("-oUserKnownHostsFile=/x", "git", env=variables())


def test_the_machines_settings_apply_whoever_seems_to_own_them(home, tmp_path):
    (tmp_path / "ssh_config").write_text("Include part")
    (tmp_path / "part").write_text("Port 3\nUser machine")
    (tmp_path / "part").chmod(0o666)
    (home / ".ssh/config").write_text("User own")
    assert {"port 3", "user own"} <= set(settings("-F", write_settings(home, tmp_path), "git"))


def test_ssh_still_runs_if_the_settings_are_unusable(home, variables, capfd):
    (home / ".ssh/config").write_text("Include config")
    assert "port 22" in settings("git", env=variables())
    assert "config includes itself" in capfd.readouterr().err


def test_an_account_with_a_usable_home_needs_no_launchers(home, variables):
    assert "launchers" not in variables(str(home))["PATH"]
    path = variables(str(home), [str(home)])["PATH"]
    assert (path.startswith("/first:"), "launchers" in path) == (True, True)


@pytest.mark.parametrize("owner", [0, 65534])
def test_with_a_home_they_only_act_where_root_seems_not_to_own_the_includes(home, variables, owner):
    (home / "stat").write_text(f"#!/bin/sh\necho {owner}")
    (home / "stat").chmod(0o755)
    (home / ".ssh/config").write_text("Port 4")
    env = variables(str(home), has_includes=True)
    env["PATH"] = f"{home}:{env['PATH']}"
    assert ("port 4" in settings("git", env=env)) == (owner != 0)
