"""`grampus setup` itself: the manual's cluster, mistakes, a repeat, a reboot and the undo."""

from __future__ import annotations

import re
import shlex
import shutil

import pytest

from tests.platforms import manual, programs, systemd
from tests.platforms.operating import UNDISTURBED, Operator

_SETUP = "sudo /opt/grampus/bin/grampus setup"
#: One guest stands in for five machines, so three of the nodes need other names.
_NAMES = (None, "s2", "s3", None, "w2")
_ADDRESSES = """
[Service]
Type=oneshot
ExecStart=ip address add 10.0.0.2/32 dev lo
ExecStart=ip address add 10.0.0.3/32 dev lo
[Install]
WantedBy=multi-user.target
"""
_PROCESSES = "systemctl show -p MainPID grampus-server grampus-worker"


@pytest.fixture
def guest(tmp_path):
    with systemd.machine(tmp_path, "checkout") as guest:
        yield guest


def refusal(guest, command: str) -> str:
    done = guest.attempt(f"{command} {systemd.UNATTENDED}")
    assert done.returncode in (2, 4), done
    return done.stderr


def test_three_servers_and_two_workers(guest):
    systemd.enable(guest, "addresses", _ADDRESSES)
    first, *others = (
        f"{line} --unit grampus-{name} --name {name}" if name else line
        for line, name in zip(manual.SET_UP_CLUSTER, _NAMES, strict=True)
    )
    on_terminal = "python3 -c 'import pty, sys; pty.spawn(sys.argv[1:])'"
    printed = guest.sh(f"echo y | {on_terminal} {first.removeprefix('sudo ')} --timeout 9m")
    tokens = re.findall(r"grampus-join\S+", printed)
    assert len(tokens) == 3, printed
    assert "token" in refusal(guest, f"echo {tokens[0]} | {others[-1]}").partition("| error:")[2]
    guest.sh("test ! -e /etc/systemd/system/grampus-w2.service")
    for command, token in zip(others, [*tokens, tokens[-1]], strict=True):
        systemd.set_up(guest, f"echo {token} | {command}")
    cluster = Operator(guest, systemd.GRAMPUS, "https://10.0.0.1:8470", "/var/lib/grampus")
    cluster.get("/cluster", until=lambda status: status["can_lose"] == 1)
    cluster.wait_for_workers(2)
    # A worker's copy of Grampus contains the prefix of tokens.
    for search in (" -e ".join(tokens), "grampus-join. --exclude-dir=site-packages"):
        assert guest.attempt(f"grep -rlsF -e {search} /etc /run /tmp /var/l{{ib,og}}").stdout == ""

    processes = guest.sh(_PROCESSES)
    for command in (first, others[2]):
        assert "Nothing needs to change" in systemd.set_up(guest, command)
    assert guest.sh(_PROCESSES) == processes
    assert "--init" not in guest.sh("systemctl show -p ExecStart grampus-server")

    guest.shut_down()
    guest.boot()
    cluster.get("/cluster", until=lambda status: status["can_lose"] == 1)
    cluster.wait_for_workers(2)
    cluster.publish()
    cluster.succeeded(cluster.start("new_work"))

    systemd.set_up(guest, manual.UNDO_WORKER)
    cluster.wait_for_workers(1)
    assert guest.sh("find /etc/systemd /run -name 'grampus-worker*'") == ""
    guest.until(lambda: guest.attempt("pgrep -u grampus-worker").returncode == 1)
    systemd.set_up(guest, f"{_SETUP} worker --slots 3")
    assert 3 in [each["slots"] for each in cluster.workers()]


def test_a_private_installation_then_an_odd_folder_then_a_cluster(guest):
    shutil.copytree(programs.installation("checkout") / "wheels", guest.share / "wheels")
    guest.write("/etc/pip.conf", "[global]\nno-index = true\nfind-links = /share/wheels")
    guest.sh("""
        python3 -m venv --without-pip /root/venv
        /opt/grampus/bin/pip --python /root/venv install --no-compile /share/wheels/grampus-*.whl
    """)
    error = refusal(guest, "/root/venv/bin/grampus setup node")
    assert "the account grampus can't run /root/venv/bin/grampus" in error
    assert guest.attempt("id grampus").returncode != 0
    guest.sh(f"umask 077; {error.splitlines()[-1]}")

    program = re.search(r"repeat this command with (\S+):", error)[1]
    data = shlex.quote("/srv/new/100% of $HOME's data")
    printed = systemd.set_up(guest, f"umask 077; {program} setup node --data {data}")
    grampus = re.search(r"To run commands: (.*) cluster status", printed)[1]
    guest.sh(f"{grampus} cluster status; {grampus} kv put /color blue; test -e {data}/node.toml")

    assert "back as it was" in refusal(guest, f"{program} setup node --listen 10.0.0.9:8470")
    assert "Nothing needs to change" in systemd.set_up(guest, f"{program} setup node")

    systemd.set_up(guest, f"{_SETUP} node --undo")
    systemd.set_up(guest, f"{manual.SET_UP_CLUSTER[0]} --data {data}")
    assert guest.sh(f"{grampus} kv get /color") == "blue"


def test_a_new_node_isolates_teams_fully(guest):
    guest.sh("mkdir /etc/needrestart")
    # This kernel can't choose PIDs, so the worker would prefer a cgroup.
    setting = "[Service]\nEnvironment=GRAMPUS_CONTAINMENT=pid-namespace"
    guest.write("/etc/systemd/system/service.d/containment.conf", setting)
    printed = systemd.set_up(guest, f"{_SETUP} node")
    assert "didn't finish" not in printed
    assert "grampus.service" in guest.sh("cat /etc/needrestart/conf.d/grampus.conf")
    node = Operator(guest, systemd.GRAMPUS, "http://127.0.0.1:8470", "/var/lib/grampus")
    node.wait_for_workers()
    assert [(each["isolation"], each["isolation_gap"]) for each in node.workers()] == [("full", "")]
    node.grampus("user add anna --role author --for '*' --yes")
    node.grampus("cluster isolation required --yes")
    script = "touch ~/m /tmp/m && ! cat /var/lib/grampus/token"
    task = f"{{shell: '{script}', resources: {{memory: 100M}}}}"
    node.publish(probe=f"workflow: probe\ntasks: {{t: {task}}}")
    assert node.succeeded(node.start("probe"))["team"] == "*"
    guest.sh("test ! -e /tmp/m")
    task = node.hold()
    systemd.crash(guest, "grampus")
    assert task.finish() == UNDISTURBED
    node.check_new_work()
