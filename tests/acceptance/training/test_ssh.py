"""OpenSSH and rsync enter the jobs of two teams, each on one of a worker's two simulated GPUs."""

import os
import pwd
import select
import subprocess
import tempfile
import uuid
from contextlib import contextmanager
from copy import copy
from pathlib import Path

import httpx
import pytest

from grampus.sdk.client import Client
from tests.support.fakes.fake_gpus import FakeGpus
from tests.support.ports import free_port
from tests.support.processes.cluster import site
from tests.support.processes.lan import machines
from tests.support.processes.node import programs_of_run, until
from tests.support.waiting import PATIENCE

pytestmark = [pytest.mark.ssh, pytest.mark.raft]

FLOW = """
workflow: NAME
tasks:
  fit:
    shell: echo NAME > ~/team; echo $CUDA_VISIBLE_DEVICES $PWD; exec sleep 600
    env: {NOTE: "it's\\n$two é"}
    resources: {gpu: 1}
"""
#: The worker is `nobody`, who has no login shell.
AS_NOBODY = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []


class Person:
    """Has a laptop, on which SSH is set up."""

    def __init__(self, cluster, name, token, servers):
        self.home, self.url, self.token = cluster.folder / f"{name}'s laptop", servers, token
        self.home.mkdir()
        self.config = self.home / ".ssh/config"
        self.env = cluster.env | {"HOME": str(self.home), "GRAMPUS_TOKEN": token}
        command = [*cluster.base_command, "run", "ssh-setup"]
        # Editors don't get these from a shell.
        env = self.env | {"GRAMPUS_SERVER": servers, "GRAMPUS_STATE": str(self.home / "state")}
        subprocess.run(command, env=env, check=True, timeout=PATIENCE)
        self.ssh = ["ssh", "-F", str(self.config)]

    def client(self):
        return Client(self.url.split(","), token=self.token, timeout=PATIENCE)

    def start(self, cluster, workflow, flow=FLOW):
        with self.client() as client:
            file = cluster.write(f"{workflow}.yaml", flow.replace("NAME", workflow))
            self.id = client.start(file).id
            log = until(lambda: "".join(each.text for each in client.logs(self.id, "fit")))
        self.host, (self.gpu, self.folder) = f"{self.id}.grampus", log.split()

    def run(self, *command):
        options = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
        return subprocess.run(command, env=self.env, cwd=self.home, timeout=PATIENCE, **options)

    def ask(self, host, script, *options):
        done = self.run(*self.ssh, *options, host, script)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    @contextmanager
    def shell(self, *options):
        """Yields the process, and a function that types a line and waits for a text."""
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        command = [*self.ssh, "-tt", *options, self.host]
        with subprocess.Popen(command, env=self.env, **streams) as process:

            def expect(typed, text):
                process.stdin.write(f"{typed}\n".encode())
                seen = b""
                while text.encode() not in seen:
                    assert select.select([process.stdout], [], [], PATIENCE)[0], seen
                    more = process.stdout.read(4096)
                    assert more, seen
                    seen += more

            try:
                yield process, expect
            finally:
                process.terminate()


@contextmanager
def two_teams(folder, servers, *options, prefix=()):
    with site(folder, servers) as cluster:
        (folder / "home").mkdir()
        cluster.env |= {"GRAMPUS_GATEWAY": "0", "GRAMPUS_RELAY": "0", "HOME": str(folder / "home")}
        cluster.grow(servers)
        cluster.env |= FakeGpus(folder / "gpus").env
        cluster.worker("w", "--gpus", "all", "--slots", "6", *options, prefix=prefix)
        urls = ",".join(f"http://{cluster.address(name)}" for name in servers)
        with cluster.client() as client:
            for name, pattern in ("anna", "ml_*"), ("hugo", "hr_*"):
                client.users.add(name, "author", pattern, login=False)
                token = client.tokens.create(name, user=name).token
                setattr(cluster, name, Person(cluster, name, token, urls))
        cluster.anna.start(cluster, "ml_fit")
        cluster.hugo.start(cluster, "hr_fit")
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with two_teams(tmp_path_factory.mktemp("ssh"), "a", prefix=AS_NOBODY) as made:
        yield made


def check_surroundings(cluster):
    anna, hugo = cluster.anna, cluster.hugo
    script = 'echo "$NOTE"; echo $CUDA_VISIBLE_DEVICES $PWD; cat ~/team'
    assert {anna.gpu, hugo.gpu} == {"0", "1"}
    for person, host, team in (anna, anna.host, "ml"), (hugo, f"fit.{hugo.host}", "hr"):
        expected = f"it's\n$two é\n{person.gpu} {person.folder}\n{team}_fit\n"
        assert person.ask(host, script) == expected


def test_each_team_has_its_gpu_variables_and_files(cluster):
    check_surroundings(cluster)
    refused = cluster.hugo.run(*cluster.hugo.ssh, cluster.anna.host, "true")
    assert refused.returncode == 255
    assert f"no run {cluster.anna.id}" in refused.stderr
    with cluster.client() as client:
        assert f"{cluster.anna.id}/fit: grampus-sshd'" in str(list(client.audit.list()))


def test_a_host_can_name_a_task_with_capitals(cluster):
    anna, task = cluster.anna, "{shell: exec sleep 600}"
    flow = f"workflow: ml_names\ntasks:\n  load: {task}\n  Fit: {task}"
    with anna.client() as client:
        id = client.start(cluster.write("ml_names.yaml", flow)).id
        until(lambda: all(each.state == "RUNNING" for each in client.tasks(id)))
        assert "as in TASK.ID.grampus" in anna.run(*anna.ssh, f"{id}.grampus", "true").stderr
        assert anna.ask(f"Fit.{id}.grampus", "echo $GRAMPUS_TASK") == "Fit\n"
        client.cancel(id)


def test_rsync_and_scp_copy_to_and_from_the_folder_of_the_job(cluster):
    anna, data = cluster.anna, os.urandom(1 << 20)
    (anna.home / "up").write_bytes(data)
    shell = " ".join(f'"{word}"' for word in anna.ssh)
    assert anna.run("rsync", "-a", "-e", shell, "up", f"{anna.host}:").stderr == ""
    assert anna.run("scp", *anna.ssh[1:], f"{anna.host}:{anna.folder}/up", "down").stderr == ""
    assert (anna.home / "down").read_bytes() == data


@pytest.mark.peers
def test_the_checks_of_keys_are_on_and_nothing_is_forwarded_back(cluster):
    anna, hugo = cluster.anna, cluster.hugo
    for options, text in [
        (["-o", f'UserKnownHostsFile="{hugo.home}/state/ssh/known_hosts"'], "verification failed"),
        (["-o", "PubkeyAuthentication=no"], "Permission denied (publickey)"),
        (["-o", "ExitOnForwardFailure=yes", "-R", f"{free_port()}:127.0.0.1:9"], "remote port"),
    ]:
        done = anna.run(*anna.ssh, *options, anna.host, "true")
        assert (done.returncode, text in done.stderr) == (255, True), done.stderr


def start_work_that_stays(person):
    """Starts a shell in tmux and a command under `nohup`, and disconnects."""
    person.ask(person.host, "tmux new -d; nohup sleep 4246 > /dev/null 2>&1 &")


def check_work_that_stays(person):
    typed = "echo $GRAMPUS_RUN $(command -v python) > seen.tmp; mv seen.tmp seen"
    person.ask(person.host, f"tmux send-keys '{typed}' Enter")
    wait = "until [ -e seen ]; do sleep 0.1; done; cat seen; rm seen; command -v python"
    run, in_tmux, in_job = person.ask(person.host, wait).split()
    assert (run, in_tmux) == (person.id, in_job)


def has_work(person):
    return {"tmux new -d", "sleep 4246"} <= set(programs_of_run(person.id))


def test_each_job_has_its_own_tmux_and_work_lasts_as_long_as_the_job(cluster):
    anna = copy(cluster.anna)
    other = copy(anna)
    for person, workflow in (anna, "ml_one"), (other, "ml_two"):
        person.start(
            cluster, workflow, "workflow: NAME\ntasks: {fit: {shell: echo - -; sleep 600}}"
        )
        start_work_that_stays(person)
    check_work_that_stays(other)
    assert has_work(anna)
    assert has_work(other)
    with anna.client() as client:
        client.cancel(other.id)
        until(lambda: not programs_of_run(other.id))
        check_work_that_stays(anna)
        client.cancel(anna.id)


def check_shared_memory(cluster):
    anna = copy(cluster.anna)
    task = "{shell: echo - -; sleep 600, resources: {memory: 100Mi}}"
    anna.start(cluster, "ml_small", f"workflow: NAME\ntasks: {{fit: {task}}}")
    hog = "python -c 'import time; data = 60_000_000 * b\"x\"; time.sleep(600)'"
    for _ in range(2):
        anna.run(*anna.ssh, anna.host, f"nohup {hog} > /dev/null 2>&1 &")
    with anna.client() as client:
        assert client.wait(anna.id, PATIENCE).state == "FAILED"
        assert "ran out of memory" in client.task(anna.id, "fit").attempts[0].error


def test_what_a_visitor_starts_counts_toward_the_memory_of_the_job(cluster):
    check_shared_memory(cluster)


@pytest.mark.peers
def test_without_cgroups_it_counts_too_and_outlasts_the_workers_process(tmp_path):
    prefix = ["env", "GRAMPUS_CGROUP=none"]
    with two_teams(tmp_path, "a", prefix=prefix) as cluster:
        check_shared_memory(cluster)
        anna = cluster.anna
        anna.start(
            cluster,
            "ml_kept",
            FLOW.replace("resources: {gpu: 1}", "lease: keep").replace(
                "$CUDA_VISIBLE_DEVICES", "-"
            ),
        )
        start_work_that_stays(anna)
        with anna.shell() as (_, expect):
            expect("tty", "/dev/pts/")
            cluster.workers["w"].kill()
            cluster.worker("w", "--gpus", "all", "--slots", "6", prefix=prefix)
            expect("echo $((6*7))x", "42x")
        check_work_that_stays(anna)
        with anna.client() as client:
            client.cancel(anna.id)
        until(lambda: not programs_of_run(anna.id))


def check_shell_and_port(cluster, meanwhile=lambda: None):
    """As an editor does, this starts a server in the job and forwards a port to it."""
    anna, near, far = cluster.anna, free_port(), free_port()
    with anna.shell("-L", f"127.0.0.1:{near}:127.0.0.1:{far}") as (process, expect):
        expect("echo page > page; tty", "/dev/pts/")
        meanwhile()
        expect(f"setsid python -um http.server {far} --bind 127.0.0.1 &", "Serving HTTP")
        page = httpx.get(f"http://127.0.0.1:{near}/page", trust_env=False, timeout=PATIENCE)
        assert page.text == "page\n"
        with anna.client() as client:
            client.cancel(anna.id)
        assert process.wait(PATIENCE) == 255
    until(lambda: not programs_of_run(anna.id))


def test_a_shell_forwards_a_port_and_ends_with_the_job(cluster):
    check_shell_and_port(cluster)


@pytest.mark.workbench
def test_only_its_owner_enters_a_kernel(cluster):
    anna = cluster.anna
    with cluster.client() as admin, anna.client() as client:
        admin.interpreters.start_workbench()
        kernel = client.interpreters.start(str(uuid.uuid4()))
        until(lambda: client.interpreters.get(kernel.id).state == "READY")
        assert anna.ask(f"{kernel.id[:8]}.grampus", "echo $GRAMPUS_RUN") == f"{kernel.run}\n"
    token = (cluster.folder_of("a") / "token").read_text().strip()
    url = f"{anna.url}/api/v1/runs/{kernel.run}/tasks/main/commands"
    refused = httpx.post(
        url, json={}, headers={"Authorization": f"Bearer {token}"}, trust_env=False
    )
    assert "only its owner, anna," in refused.text


@pytest.mark.peers
def test_a_session_outlives_the_leader(tmp_path):
    with two_teams(tmp_path, "abc") as cluster:
        check_surroundings(cluster)
        start_work_that_stays(cluster.hugo)
        check_shell_and_port(cluster, lambda: cluster.kill(cluster.leader()))
        check_work_that_stays(cluster.hugo)


@pytest.mark.peers
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("containment", ["pid-namespace", "subreaper"])
def test_a_worker_that_is_root_leaves_the_accounts_of_its_machine_alone(tmp_path, containment):
    with site(tmp_path, "a") as cluster:
        cluster.env |= {"CUDA_VISIBLE_DEVICES": "0", "HOME": str(tmp_path)}
        cluster.found()
        cluster.worker("w", "--containment", containment)
        token = (cluster.folder_of("a") / "token").read_text().strip()
        anna = cluster.anna = Person(cluster, "anna", token, f"http://{cluster.address('a')}")
        anna.start(cluster, "ml_fit", FLOW.replace("resources: {gpu: 1}", ""))
        assert anna.ask(anna.host, "whoami; echo $HOME") == f"root\n{tmp_path}\n"
        accounts, seen = pwd.getpwall(), []
        check_shell_and_port(cluster, lambda: seen.extend(pwd.getpwall()))
        assert seen == accounts


@pytest.mark.peers
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_under_landlock_the_user_logs_in_to_the_workers_account(tmp_path):
    (passwd := tmp_path / "passwd").write_text("gpu:x:4321:4321::/:/bin/sh\n")
    script = 'mount --bind "$0" /etc/passwd && exec unshare --map-user=4321 --map-group=4321 "$@"'
    prefix = ["unshare", "-m", "sh", "-c", script, str(passwd)]
    with two_teams(tmp_path, "a", "--containment", "subreaper", prefix=prefix) as cluster:
        anna = cluster.anna
        assert f"connect to gpu@{anna.host}" in anna.run(*anna.ssh, anna.host, "true").stderr
        found = anna.ask(f"gpu@{anna.host}", "echo $CUDA_VISIBLE_DEVICES $PWD; cat ~/team")
        assert found == f"{anna.gpu} {anna.folder}\nml_fit\n"
        anna.host = f"gpu@{anna.host}"
        start_work_that_stays(anna)
        check_work_that_stays(anna)


@pytest.mark.peers
def test_an_ordinary_users_worker_behind_nat(monkeypatch):
    """Unlike those of pytest, this temporary folder can be opened to other users."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name, machines(Path(name), "a", "w") as cluster:
        cluster.lan.move_away("w", delay_ms=20, nat=True)
        cluster.grow("a")
        cluster.wait_for_version()
        home, join = cluster.folder_of("w"), cluster.token("worker")
        home.mkdir()
        for path in (name, home, join, cluster.tmp):
            os.chown(path, 65534, 65534)
        prefix = "setpriv --reuid=65534 --regid=65534 --clear-groups env".split()
        prefix += [f"HOME={home}", f"GRAMPUS_STATE={home}/state", "CUDA_VISIBLE_DEVICES=0"]
        cluster.worker("w", f"--token-file={join}", f"--data={home}/data", prefix=prefix)
        cluster.env["GRAMPUS_CA"] = str(cluster.folder_of("a") / "tls/ca.pem")
        monkeypatch.setenv("GRAMPUS_CA", cluster.env["GRAMPUS_CA"])
        token = (cluster.folder_of("a") / "token").read_text().strip()
        anna = Person(cluster, "anna", token, f"https://{cluster.address('a')}")
        anna.start(cluster, "ml_fit", FLOW.replace("resources: {gpu: 1}", ""))
        found = anna.ask(anna.host, "whoami; tty; pwd", "-tt", "-q").split()
        assert found[::2] == ["nobody", anna.folder]
        assert found[1].startswith("/dev/pts/")
        start_work_that_stays(anna)
        check_work_that_stays(anna)
