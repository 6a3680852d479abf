"""Measures rsync and keystrokes in a job, against a plain sshd on the same link.

    python -m benchmarks.ssh [--mb 1000] [--rounds 3]

Three servers with TLS and the worker run on this machine, so the link is loopback. `ssh` connects
through the leader. It needs root, OpenSSH and rsync. Beside one more copy, four clients put keys as
fast as they can.
"""

from __future__ import annotations

import argparse
import filecmp
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import psutil

from benchmarks.heavy_requests import connect_to_leader, put_beside
from benchmarks.wide_data import GROUPS, cluster
from grampus import Client
from grampus.cli.run.visits.ssh import read_login, set_up
from tests.support.ports import free_port
from tests.support.waiting import until

IDLE_S, TIMEOUT_S, KEYSTROKES = 8, 900, 200
JOB = f"workflow: desk\ntasks: {{t: {{shell: echo up; sleep 3600, group: {GROUPS[0]}}}}}"


def enter_job(folder: Path, client: Client) -> str:
    """Starts a job, and returns its host. `ssh` connects through the leader."""
    with connect_to_leader(folder, client) as http:
        server = f"--server=https://127.0.0.1:{http.base_url.port}"
    options = [server, f"--token-file={folder}/0/token", f"--ca={folder}/0/tls/ca.pem"]
    set_up(folder / "ssh", folder / "ssh_config", options)
    (folder / "job").mkdir()
    (file := folder / "job/desk.yaml").write_text(JOB)
    run = client.start(file).id
    until(lambda: list(client.logs(run, "t")))
    return f"{run}.grampus"


@contextmanager
def plain_sshd(folder: Path) -> Iterator[str]:
    """Yields its host. It has the keys from `enter_job`."""
    keys, port = folder / "ssh", free_port()
    (keys / "allowed").write_text(json.loads(read_login(keys, ""))["user_key"])
    with (folder / "ssh_config").open("a") as file:
        file.write(
            f"Host plain\nHostName 127.0.0.1\nPort {port}\nHostKeyAlias grampus\n"
            f"IdentityFile {keys}/user_key\nUserKnownHostsFile {keys}/known_hosts\n"
        )
    Path("/run/sshd").mkdir(exist_ok=True)
    options = [
        f"-oListenAddress=127.0.0.1:{port}", f"-oAuthorizedKeysFile={keys}/allowed",
        "-oAuthenticationMethods=publickey", "-oStrictModes=no", "-oPidFile=none",
    ]  # fmt: skip
    command = ["/usr/sbin/sshd", "-D", "-f", os.devnull, "-h", f"{keys}/host_key", *options]
    with subprocess.Popen(command) as sshd:
        try:
            yield "plain"
        finally:
            sshd.terminate()


def idle(_: object) -> None:
    time.sleep(IDLE_S)


def copy(folder: Path, host: str, *_: object, is_download: bool = False) -> float:
    """Returns the seconds, including the login."""
    source, target = folder / "data", folder / "copy"
    target.unlink(missing_ok=True)
    ends = [f"{host}:{source}", str(target)] if is_download else [str(source), f"{host}:{target}"]
    began = time.monotonic()
    subprocess.run(
        ["rsync", "-e", f"ssh -F {folder}/ssh_config", *ends], check=True, timeout=TIMEOUT_S
    )
    return time.monotonic() - began


def echo_ms(folder: Path, host: str) -> float:
    """Returns the median time until a terminal has echoed a key."""
    command = ["ssh", "-F", f"{folder}/ssh_config", "-qtt", host, "echo ready; exec cat"]
    times = []
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as ssh:
        assert ssh.stdin is not None
        assert ssh.stdout is not None
        ssh.stdout.readline()
        for _ in range(KEYSTROKES):
            time.sleep(0.02)
            began = time.monotonic()
            ssh.stdin.write(b"x")
            assert ssh.stdout.read(1) == b"x"
            times.append(time.monotonic() - began)
        ssh.terminate()
    return 1000 * statistics.median(times)


def find_leader(folder: Path, client: Client) -> psutil.Process:
    option = f"--data={folder}/{str(client.cluster().leader).removeprefix('n')}"
    return next(each for each in psutil.Process().children() if option in each.cmdline())


def compare_copies(
    folder: Path, hosts: tuple[str, str], leader: psutil.Process, rounds: int
) -> None:
    """`hosts` are the job and the plain sshd. They take turns, in case the machine is busy."""
    for direction, is_download in ("into", False), ("out of", True):
        in_job, in_plain, own, children = [], [], [], []
        for _ in range(rounds):
            before = leader.cpu_times()
            in_job.append(copy(folder, hosts[0], is_download=is_download))
            own.append(sum(leader.cpu_times()[:2]) - sum(before[:2]))
            assert filecmp.cmp(folder / "data", folder / "copy", shallow=False)
            in_plain.append(copy(folder, hosts[1], is_download=is_download))
            children.append(sum(leader.cpu_times()[2:4]) - sum(before[2:4]))
        ratios = [job / plain for job, plain in zip(in_job, in_plain, strict=True)]
        print(
            f"{direction} a job: {summary(in_job)} s, plain sshd {summary(in_plain)} s, ratio"
            f" {summary(ratios)}; CPU of the leader {summary(own)} s, of its children"
            f" {summary(children)} s"
        )


def summary(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} [{min(values):.2f} to {max(values):.2f}]"


def share_of_puts(folder: Path, client: Client, host: str) -> float:
    """Returns the share of their rate that puts keep beside a copy."""
    with connect_to_leader(folder, client) as http:
        works = idle, partial(copy, folder, host), idle
        before, beside, after = (len(puts) / s for s, puts in (put_beside(x, http) for x in works))
    return 2 * beside / (before + after)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mb", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    given = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as name,
        cluster(folder := Path(name), sys.executable, {}) as (_, client),
    ):
        with (folder / "data").open("wb") as file:
            for _ in range(given.mb):
                file.write(os.urandom(1_000_000))
        job, term = enter_job(folder, client), client.cluster().term
        with plain_sshd(folder) as plain:
            compare_copies(folder, (job, plain), find_leader(folder, client), given.rounds)
            for what, host in ("job", job), ("plain sshd", plain):
                echo, share = echo_ms(folder, host), share_of_puts(folder, client, host)
                print(
                    f"{what}: a key's echo takes {echo:.2f} ms; puts keep {share:.2f} of their rate"
                )
        print(f"{client.cluster().term - term} elections")


if __name__ == "__main__":
    main()
