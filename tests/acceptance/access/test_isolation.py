"""Two teams share a worker: each kind of process against each marker of the other team."""

import fcntl
import json
import os
import shutil
import signal
import sys
import tempfile
import uuid
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import httpx
import pytest

from grampus import Client
from grampus.worker.teams.folders import TeamFolders
from tests.acceptance import isolation_audit, isolation_probe
from tests.acceptance.training import test_gangs
from tests.support.fakes.tiny_images import make_podman
from tests.support.ports import free_port
from tests.support.processes.node import Ground, Node, until
from tests.support.requirements import AIRFLOW_PYTHON
from tests.support.samples.notebooks import notebook
from tests.support.waiting import PATIENCE

AS_USER = ["unshare", "--map-user=1000", "--map-group=1000"] if os.geteuid() == 0 else []
SETUPS = [
    pytest.param(("pid-namespace", AS_USER), id="mounts"),
    pytest.param(("subreaper", []), id="landlock-root"),
    pytest.param(("pid-namespace", []), id="mounts-root", marks=pytest.mark.peers),
    pytest.param(("subreaper", AS_USER), id="landlock", marks=pytest.mark.peers),
]
OWN = ["read shared", "read own", "write own", "move own"]
HOLDER = """
workflow: hr_pay
tasks:
  done:
    shell: echo salary; printf '{"a":"%040000d"}' 7 > $GRAMPUS_OUTPUT; echo 1 > data/m
    writes: {hr_rows: data}
  holds:
    after: [done]
    checkpoints: true
    env: {KEY: "{{ secrets.hr_key | file }}"}
    shell: |
      for folder in . ~ $TMPDIR $GRAMPUS_CHECKPOINTS TOP/hr; do cat $KEY > $folder/m; done
      echo $KEY; sleep 600
"""
KINDS = """
import os
from grampus import task, workflow
from probe import reached

try:
    ON_IMPORT = not open("TOP/hr/m").close()
except OSError:
    ON_IMPORT = None

@task
def large():
    return [b"x" * 200_000]

@task
def plain(data):
    assert data == [b"x" * 200_000]
    assert ON_IMPORT is None
    return [reached(), "kinds" in open("/proc/self/cmdline").read().split("\\0")]

@task(reuse=True)
def reused(_):
    return reached()

@workflow(reuse=False, include=["markers.json"])
def etl_python():
    reused(plain(large()))
"""
NESTED = """
from pathlib import Path
from grampus import task, workflow
from probe import reached

@task
def make(size):
    Path("made").write_text("file")
    return {"file": Path("made"), "data": bytes(size)}

@task(cache=True)
def check(made):
    assert [(x["file"].read_text(), len(x["data"])) for x in made] == [("file", 200_000)]
    return made[0]

@task
def look(_):
    return reached()

@workflow
def in_place():
    return look(check(make.map([200_000])))

@workflow(dynamic=True, include=["markers.json"])
def etl_inner(made):
    assert check(made)["file"].read_text() == "file"
    return [reached(), look(made)]

@task
def locally(found):
    return [*found, in_place.local().outputs["look"]]

@workflow(include=["markers.json"])
def etl_outer():
    locally(etl_inner(make.map([200_000])))
"""
SHELLS = """
workflow: etl_shell
tasks:
  shell: {shell: PROBE}
  cached: {shell: PROBE, after: [shell], cache: true}
  limited: {shell: PROBE, after: [cached], resources: {memory: 500M}}
  writer: {shell: "echo 1 > data/m; PROBE", after: [limited], writes: {etl_rows: data}}
  reader: {shell: "cat data/m && PROBE", reads: {etl_rows: data}}
""".replace("PROBE", "python -S probe.py > $GRAMPUS_OUTPUT")
DAG = """
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG

for name in ("etl_dag", "hr_dag"):
    with DAG(name):
        script = "cd $AIRFLOW_HOME; python probe.py; echo >> runs; wc -l < runs"
        BashOperator(task_id="t", bash_command=script if name == "etl_dag" else "true")
"""
BACKEND = """
import zipfile
from probe import reached

def build_wheel(folder, *_, **__):
    with zipfile.ZipFile(f"{folder}/rates-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("rates.py", f"print({reached()})")
        metadata = "Metadata-Version: 2.1\\nName: rates\\nVersion: 1"
        wheel.writestr("rates-1.dist-info/METADATA", metadata)
        wheel.writestr("rates-1.dist-info/WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true")
        wheel.writestr("rates-1.dist-info/RECORD", "")
    return "rates-1-py3-none-any.whl"
"""


class Teams:
    def __init__(self, ground, containment, prefix):
        self.ground, self.markers, self.has_mounts = ground, {}, containment == "pid-namespace"
        self.is_root = not (prefix or os.geteuid())
        options = ["--containment", containment, "--listen", f"127.0.0.1:{free_port()}"]
        command = [*prefix, sys.executable, "-P", isolation_audit.__file__, "up", "--slots=2"]
        self.start_node = lambda: Node(ground, command + options)

    def project(self, name):
        (folder := self.ground.folder / "code" / name).mkdir(parents=True, exist_ok=True)
        shutil.copy(isolation_probe.__file__, folder / "probe.py")
        (folder / "markers.json").write_text(json.dumps(self.markers, default=str))
        return folder

    def start(self, name, text):
        file = self.project(Path(name).stem) / name
        if file.suffix == ".yaml":
            text += "\ninclude: [probe.py, markers.json]"
        file.write_text(text.replace("TOP", str(self.ground.folder)))
        return self.client.start(file).id

    def run(self, name, text, state="SUCCEEDED"):
        run = self.start(name, text)
        assert self.client.wait(run, PATIENCE).state == state, self.shown(run)
        return run

    def run_task(self, state="SUCCEEDED", **task):
        return self.run("one.yaml", f"workflow: etl_one\ntasks: {json.dumps({'t': task})}", state)

    def probe_code(self):
        """Returns a program that needs no other file, and prints what it reaches."""
        markers = self.markers | {"shared": self.ground.folder / "home/.shared/m"}
        source = Path(isolation_probe.__file__).read_text().partition("if __name__")[0]
        return f"{source}print(reached({json.dumps(markers, default=str)}))"

    def shown(self, run):
        return self.ground.cli("run", "show", run).stdout

    def log(self, run, task):
        return "".join(each.text for each in self.client.logs(run, task))

    def find_markers(self):
        top, data = self.ground.folder, self.ground.data
        run, hr = self.start("hr.yaml", HOLDER), TeamFolders(data / "worker", "hr_*")
        until(lambda: self.client.tasks(run)[1].state == "RUNNING" or self.client.run(run).final)
        secret = until(lambda: self.log(run, "holds")).strip()
        patterns = {
            "code": (hr.given, "bundles/*/probe.py"),
            "work": (hr.own, "copies/*/*/m"),
            "checkpoint": (top, f"checkpoints/*/teams/{hr.key}/own/*/*/m"),
            "dataset": (hr.own, "datasets/**/m"),
            "live log": (hr.slots, "*.private.out"),
            "home": (hr.home, "m"),
            "tmp": (hr.tmp, "m"),
            "log": (data, f"worker/attempts/{run}/done.1.out"),
            "blob": (data, "blobs/??/*"),
            "token": (data, "token"),
            "bucket": (top, "bucket/m"),
            "other node": (top, "server/m"),
            "path": (top, "hr/m"),
            "account": (top, "home/m"),
        }
        self.markers = {name: next(at.glob(pattern)) for name, (at, pattern) in patterns.items()}
        self.markers |= {"their home": "~/m", "shared": "~/.shared/m", "own": top / "etl/m"}
        return secret


@pytest.fixture(scope="module", params=SETUPS)
def teams(request, tmp_path_factory):
    containment, prefix = request.param
    ground = Ground(top := tmp_path_factory.mktemp("teams"))
    for name in ("home", "home/.shared", "hr", "etl", "bucket", "server"):
        (top / name).mkdir()
        (top / name / "m").touch()
    paths = f"hr_*={top}/hr,etl_*={top}/etl,*=~/.shared:ro"
    ground.env |= {"HOME": str(top / "home"), "GRAMPUS_TEAM_PATHS": paths}
    (top / "server/node.toml").touch()
    ground.env["GRAMPUS_CHECKPOINT_DIR"] = str(top / "checkpoints")
    if shutil.which("busybox"):
        ground.env["PATH"] = f"{make_podman(top / 'podman')}:{os.environ['PATH']}"
    (top / "home/.local/bin").mkdir(parents=True)
    shutil.copy("/bin/false", top / "home/.local/bin/grampus-tool")
    ground.env["PATH"] = f"{ground.env.get('PATH', os.environ['PATH'])}:{top}/home/.local/bin"
    made = Teams(ground, containment, prefix)
    made.node = made.start_node()
    with ExitStack() as stack:
        stack.callback(ground.kill_all)
        stack.callback(lambda: made.node.kill())
        made.node.ready()
        ground.wait_for_version()
        client = made.client = stack.enter_context(ground.client(PATIENCE))
        if (worker := until(client.workers)[0]).isolation == "none":
            pytest.skip(worker.isolation_gap)
        client.users.add("anna", "author", "etl_*")
        client.users.add("hugo", "author", "hr_*")
        client.secrets.put("hr_key", "the-key-of-hr", workflows="*")
        assert "isolation is on" in ground.cli("cluster", "isolation").stdout
        (ground.data / "bucket.toml").write_text(f'shared_folder = "{top}/bucket"')
        done = ground.cli("cluster", "storage", "set", f"file://{top}/bucket")
        assert done.returncode == 0, done.stderr
        made.secret = made.find_markers()
        yield made
        for run in client.runs():
            if not run.final:
                client.cancel(run.id)
                client.wait(run.id)
        made.node.stop()
    assert "unguarded" not in (top / "node.log").read_text()


def test_shell_tasks(teams):
    run = teams.run("shells.yaml", SHELLS)
    for task in teams.client.tasks(run):
        assert teams.client.result(run, task.name) == {"reached": OWN}, task.name


def test_cold_warm_and_reused_python_tasks(teams):
    def is_warm():
        run = teams.run("kinds.py", KINDS)
        reached, was_warm = teams.client.result(run, "plain")
        assert reached == teams.client.result(run, "reused") == OWN
        return was_warm

    assert not is_warm()
    until(is_warm)
    until(lambda: not list(teams.ground.data.glob("worker/teams/*/given/inputs/*")))


def test_steps_that_share_a_process(teams):
    teams.client.secrets.put("etl_steps_key", "the-key-of-etl", workflows="*")
    options = '@task(env={"KEY": "{{ secrets.etl_steps_key | file }}"}, resources={"memory": "1G"})'
    source = KINDS.replace("(reuse=True)", "").replace("@task", options)
    source = source.replace("reuse=False, ", "")
    source = source.replace('"kinds" in', 'open(os.environ["KEY"]).read()[-3:], "-c" in')

    def has_shared_a_fork():
        run = teams.run("steps.py", source.replace("etl_python", "etl_steps"))
        reached, key, is_fork = teams.client.result(run, "plain")
        assert (reached, key) == (OWN, "etl")
        # A waiting process ends when another test mounts a disk.
        return is_fork and teams.client.task(run, "plain").attempts[0].process.earlier == ("large",)

    until(has_shared_a_fork)


def test_sub_workflows_dynamic_calls_local_runs_and_reruns(teams):
    (file := teams.project("nested") / "nested.py").write_text(NESTED)
    client = teams.client
    client.apply(file)
    run = client.wait(client.start("etl_outer"), PATIENCE)
    assert run.state == "SUCCEEDED", teams.shown(run.id)
    rerun = client.wait(client.rerun(run, "etl_inner"), PATIENCE)
    assert client.result(run, "locally") == client.result(rerun, "locally") == [OWN] * 3


def test_a_package_build_and_its_environment(teams):
    package = teams.project("built/package")
    (package / "backend.py").write_text(BACKEND)
    (package / "pyproject.toml").write_text(
        '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]'
    )
    script = 'python -m rates && ! touch $(grep -o "/[^\']*/made/[^/]*" $GRAMPUS_LAYER/*.pth)/new'
    script += " && touch $GRAMPUS_LAYER/own.py && python -m own && pip -V"
    script += " && python -c 'import os, rates; os.stat(rates.__cached__)'"
    task = {"shell": script, "requires": ["./package"]}
    run = teams.run("built.yaml", f"workflow: etl_built\ntasks: {json.dumps({'t': task})}")
    assert str(OWN) in teams.log(run, "t")


def test_a_command_in_a_running_task(teams):
    run = teams.start("waits.yaml", "workflow: etl_waits\ntasks: {t: {shell: echo up; sleep 99}}")
    until(lambda: "up" in teams.log(run, "t"))
    script = f"python -S probe.py; cat {teams.secret}"
    done = teams.ground.cli("run", "exec", run, "--", "sh", "-c", script)
    teams.client.cancel(run)
    assert done.stdout.strip() == json.dumps({"reached": OWN}), done.stderr
    assert teams.markers["home"].read_text() == "the-key-of-hr"


def test_work_without_a_team_is_trusted(teams):
    text = f"workflow: admins\ntasks: {{t: {{shell: cat {teams.markers['log']}}}}}"
    assert teams.log(teams.run("admins.yaml", text), "t") == "salary\n"
    assert "no author has their names: admins" in teams.ground.cli("cluster", "isolation").stderr


def test_the_cache_compares_the_teams_own_files(teams):
    script = (
        "test -d ~; cat ~/rate $TMPDIR/extra > /dev/null; echo a=$(cat ~/rate) > $GRAMPUS_OUTPUT"
    )
    text = f"workflow: etl_cached\ntasks: {{t: {{shell: '{script}', cache: true}}}}"
    etl = TeamFolders(teams.ground.data / "worker", "etl_*")

    def is_cached():
        return "cached from run" in teams.shown(teams.run("cached.yaml", text))

    for file in (etl.home / "rate", etl.tmp / "extra"):
        assert any(is_cached() for _ in range(5)), teams.shown("last")
        file.write_text("7")
        assert not is_cached()


@pytest.mark.rotates("script", "fix", every=3)
@pytest.mark.parametrize(
    ("script", "fix"),
    [
        ("cat TOP/hr/m", "team_paths"),
        ("echo Nothing matches TOP/home/a.csv >&2; false", "team_paths"),
        ("touch TOP/home/.shared/new", "read-only for the team etl_*"),
        (f"touch {sys.prefix}/new", "`requires`"),
    ],
    ids=["closed", "any words", "read-only", "packages"],
)
def test_a_refusal_names_its_fix(teams, script, fix):
    text = f"workflow: etl_refused\ntasks: {{t: {{shell: '{script}'}}}}"
    run = teams.run("refused.yaml", text, "FAILED")
    assert fix in teams.client.tasks(run)[0].attempts[0].error


def test_a_working_directory_that_is_closed_names_its_fix(teams):
    run = teams.run_task("FAILED", shell="true", cwd="TOP/hr/m")
    assert "team_paths" in teams.client.tasks(run)[0].attempts[0].error


def warnings_of(teams, run):
    return [each.text for each in teams.client.run(run).warnings]


def test_the_teams_own_program_comes_before_the_accounts(teams):
    install = "install -D /bin/true ~/.local/bin/grampus-tool"
    teams.run_task(shell=f"env grampus-tool || test $? = 1 && {install} && env grampus-tool")


def test_a_lock_in_tmp_excludes_outside_programs_or_warns(teams):
    with tempfile.NamedTemporaryFile(dir="/tmp", suffix=".lock") as file:
        script = f"flock -n {file.name} echo taken || true"
        fcntl.flock(file, fcntl.LOCK_EX)
        run = teams.run_task(shell=script)
        is_taken = "taken" in teams.log(run, "t")
        assert sum(file.name in text for text in warnings_of(teams, run)) == is_taken
        fcntl.flock(file, fcntl.LOCK_UN)
        assert warnings_of(teams, teams.run_task(shell=script)) == []


def test_folders_that_programs_cannot_list_are_a_health_condition(teams):
    run = teams.run_task(python={"call": "os:system", "args": {"command": "ls TOP || echo none"}})
    assert warnings_of(teams, run) == []
    assert ("none" in teams.log(run, "t").split()) != teams.has_mounts
    if not teams.has_mounts:
        until(lambda: "unlistable_folders" in str(teams.client.health()))


@pytest.mark.rotates("folder")
@pytest.mark.parametrize("folder", ["TOP", "TOP/etl"])
def test_a_pattern_finds_its_files_or_fails(teams, folder):
    call = {"call": "glob:glob", "args": {"pathname": f"{folder}/*"}}
    if folder == "TOP" and not teams.has_mounts:
        assert "can't list" in teams.client.run(teams.run_task("FAILED", python=call)).reason
    else:
        assert teams.client.result(teams.run_task(python=call), "t")


def test_files_metrics_and_checkpoints_are_kept(teams):
    script = """
    echo '{"step": 1, "loss": 2}' >> $GRAMPUS_METRICS; echo out; sleep 0.1; echo err >&2
    cp $GRAMPUS_CHECKPOINTS/m kept || { echo saved > $GRAMPUS_CHECKPOINTS/m; exit 1; }"""
    first = {"shell": script, "files": ["kept"], "checkpoints": True}
    first |= {"retry": {"max": 1, "delay": 0}, "cwd": "/tmp" if teams.has_mounts else "."}
    tasks = json.dumps({"t": first, "read": {"shell": "cat {{ tasks.t.files }}/kept"}})
    run = teams.run("kept.yaml", f"workflow: etl_kept\ntasks: {tasks}")
    assert teams.log(run, "read") == "saved\n"
    assert "loss" in str(teams.client.metrics(run))
    assert not list(teams.ground.data.glob(f"worker/teams/*/own/slots/{run}"))


@pytest.mark.rotates("path", every=5)
@pytest.mark.parametrize(
    "path",
    [
        *("$GRAMPUS_OUTPUT", "${GRAMPUS_OUTPUT%put}", "$GRAMPUS_METRICS", "$GRAMPUS_CHECKPOINTS"),
        *("$PWD", "data", "$OWN/slots", "$OWN/copies", "$OWN/copies/*", "$OWN/metrics"),
        *("$OWN/files", "$OWN/datasets", "$OWN/held"),
    ],
)
def test_the_worker_follows_no_link_and_the_team_recovers(teams, path):
    """The link leads to a closed folder that mirrors the team's own, with a marker in each file."""
    own, top = TeamFolders(teams.ground.data / "worker", "etl_*").own, teams.ground.folder
    name, marker = uuid.uuid4().hex, b'{"step": 1, "of_hr": 2}\n'
    bait, signals = top / "hr" / name, top / "etl" / name
    script = f"""
    OWN={own}; mkdir -p data; echo a=1 | tee m data/m $GRAMPUS_CHECKPOINTS/m $GRAMPUS_OUTPUT
    echo '{{}}' > $GRAMPUS_METRICS; realpath {path} > {signals}.path; read go < {signals}
    P=$(head -1 {signals}.path); mv $P $P.{name} && ln -s {bait}/it $P && rm {signals}"""
    task = {"shell": script, "files": ["m"], "checkpoints": True}
    task |= {"writes": {"etl_linked": "data"}} if "data" in path else {}
    os.mkfifo(signals)
    run = teams.start("link.yaml", f"workflow: etl_link\ntasks: {json.dumps({'t': task})}")
    named = signals.with_suffix(".path")
    source = Path(until(lambda: named.exists() and named.read_text().split())[0])
    bait.mkdir()
    if source.is_dir():
        shutil.copytree(source, bait / "it", symlinks=True)
    elif path == "data":
        shutil.copytree(top / "server", bait / "it")
    else:
        (bait / "it").touch()
    for file in bait.rglob("*"):
        if file.is_file() and not file.is_symlink():
            file.write_bytes(marker)
    before = {file: file.lstat().st_ctime_ns for file in bait.rglob("*")}
    signals.write_text("\n")
    teams.client.wait(run, PATIENCE)
    assert not signals.exists()
    teams.run_task(shell="echo '{}' > $GRAMPUS_METRICS", writes={"etl_linked": "data"})
    assert {file: file.lstat().st_ctime_ns for file in bait.rglob("*")} == before
    for folder in ("blobs", "log", "logs", "worker/attempts"):
        for file in (teams.ground.data / folder).rglob("*"):
            with suppress(IsADirectoryError, FileNotFoundError):
                assert b'of_hr"' not in file.read_bytes(), file


def test_a_team_that_deletes_all_its_files_recovers(teams):
    etl = TeamFolders(teams.ground.data / "worker", "etl_*")
    teams.run_task(shell=f"rm -rf {etl.own}/*; chmod 500 {etl.own} {etl.tmp}")
    run = teams.run_task(shell="echo '{}' > $GRAMPUS_METRICS && touch $TMPDIR/own && echo fine")
    assert teams.log(run, "t") == "fine\n"


def test_terminals_and_cgroups_of_others_are_closed(teams):
    if not teams.has_mounts:
        pytest.skip("teams share these at this isolation level")
    script = "ls /dev/pts; find /sys/fs/cgroup -type d -writable ! -path '*-etl-*' || true"
    leader, follower = os.openpty()
    with open(leader), open(follower):
        assert teams.log(teams.run_task(shell=script), "t") == "ptmx\n"


def test_a_shim_uncovers_nothing_through_a_link(teams):
    """It mounts the shared copies of datasets from a folder that the team can change."""
    if not teams.has_mounts or teams.is_root:
        pytest.skip("mounts aren't locked at this isolation level")
    own = TeamFolders(teams.ground.data / "worker", "etl_*").own
    teams.run_task(shell="head -c 2M /dev/urandom > data/m", writes={"etl_large": "data"})
    swap = f"cd {own}; mv datasets aside; mkdir datasets; ln -s ~ datasets/copies"
    teams.run_task(shell=swap, reads={"etl_large": {"folder": "data", "read_only": True}})
    run = teams.run_task(shell=f"rm -f {own}/datasets/copies; python -S probe.py")
    assert json.dumps(OWN) in teams.log(run, "t")


def test_a_service(teams):
    folder, client = teams.project("served"), teams.client
    (folder / "site.yaml").write_text(
        "service: etl_site\nstrip_path: true\ninclude: [probe.py, markers.json]\n"
        "shell: python -S probe.py > seen; exec python -S -m http.server $PORT -b 127.0.0.1"
    )
    client.apply(folder / "site.yaml")
    site = client.service("etl_site")
    answer = httpx.get(site.wait(PATIENCE).url + "seen", headers=site.headers(), trust_env=False)
    site.delete()
    assert answer.json() == {"reached": OWN}


@pytest.mark.peers
def test_a_model_replica(teams, monkeypatch):
    folder, client = teams.project("model"), teams.client
    code = teams.probe_code().replace("print(", "def predict(x):\n    return x * len(")
    (folder / "fare.py").write_text(code)
    monkeypatch.chdir(folder)
    assert teams.ground.cli("model", "add", "etl_fare", "fare:predict").returncode == 0
    (folder / "fare.yaml").write_text("service: etl_fares\nmodel: etl_fare@1")
    client.apply(folder / "fare.yaml")
    client.service("etl_fares").wait(PATIENCE)
    (answer,) = client.models.predict("etl_fares", {"x": [1.0]}, timeout=PATIENCE).values()
    client.service("etl_fares").delete()
    assert answer.tolist() == [len(OWN)]


@pytest.mark.images
def test_an_image(teams):
    image = {"image": "acme/train:7", "shell": f"cat /etc/marker; ! cat {teams.markers['work']}"}
    run = teams.run_task("FAILED", **image, mounts=["TOP/hr"])
    fix = "team_paths" if teams.has_mounts else "pid-namespace"
    assert fix in teams.client.tasks(run)[0].attempts[0].error
    if teams.has_mounts:
        image["shell"] += " && ! cat TOP/hr/m && cat TOP/etl/m"
        teams.run_task(**image, mounts=["TOP"])


@pytest.mark.images
def test_an_image_without_a_team_reads_its_secret_file(teams):
    env = {"KEY": "{{ secrets.hr_key | file }}"}
    task = {"image": "acme/train:7", "shell": "test ! -L $KEY && cat $KEY", "env": env}
    teams.run("boxed.yaml", f"workflow: boxed\ntasks: {json.dumps({'t': task})}")


@pytest.mark.workbench
def test_a_notebook_run(teams):
    token = teams.client.tokens.create("notes", user="anna").token
    with Client(teams.node.url, token=token) as anna:
        anna.notes.put("home/anna/probe.ipynb", notebook(teams.probe_code()))
        run = anna.wait(anna.notes.run("home/anna/probe.ipynb"), PATIENCE)
    assert "['read shared']" in teams.log(run, "notebook"), teams.shown(run.id)
    folder = teams.shown(run.id).partition("DATA/")[2].split()[0]
    assert (teams.ground.data / folder / "name").read_text() == "@anna"


@pytest.mark.peers
@pytest.mark.workbench
def test_a_kernel_with_pip_and_a_terminal(teams):
    from tests.integration.notebooks.test_workbench_terminal import TerminalPage
    from tests.support.processes.workbench_ground import Page

    client, workbench = teams.client, teams.client.service("grampus.workbench")
    client.notes.put("probe.py", teams.probe_code())
    client.interpreters.start_workbench()
    port, headers = urlsplit(workbench.wait(PATIENCE).url).port, workbench.headers()
    api = f"://127.0.0.1:{port}/workbench/api"
    assert httpx.get(f"http{api}/contents/probe.py", headers=headers, trust_env=False).is_success
    assert TeamFolders(teams.ground.data / "worker", "grampus.workbench").own.is_dir()

    def start(kernel):
        id = client.interpreters.start(str(uuid.uuid4()), kernel=kernel, note=f"{kernel}.ipynb").id
        until(lambda: client.interpreters.get(id, wait=5).state == "READY")
        url = f"http{api}/kernels/{id}"
        until(lambda: "use" in httpx.get(url, headers=headers, trust_env=False).json())
        return id

    with closing(Page(f"ws{api}/kernels/{start('python3')}", headers)) as page:
        assert "['read shared']" in page.run("import probe")
        page.run(BACKEND.replace("reached()", "7") + "build_wheel('.')")
        said = page.run("%pip install --no-index rates-1-py3-none-any.whl")
        assert page.run("import rates").strip() == "7", said
    terminal = TerminalPage(SimpleNamespace(port=port, id=start("terminal"), headers=headers))
    with closing(terminal.socket):
        assert terminal.run("python probe.py") == "['read shared']"
    assert "people/" in teams.ground.cli("kernel", "clean", "--dry-run").stdout
    for each in client.interpreters.list():
        client.interpreters.stop(each.id)
    workbench.delete()


@pytest.mark.peers
@pytest.mark.airflow
def test_airflow_and_its_lasting_home(teams):
    root, client = teams.project("shop"), teams.client
    (root / "airflow.yaml").write_text(f"airflow: 3\npython: {AIRFLOW_PYTHON}\nhome: shared")
    (root / "dags").mkdir()
    (root / "dags/shop.py").write_text(DAG)
    client.deploy(root)
    for count in ("1", "2"):
        run = client.wait(client.start("etl_dag"), 3 * PATIENCE)
        assert json.dumps(OWN) in teams.log(run, "t"), teams.shown(run.id)
        assert (client.result(run, "t")["return_value"], warnings_of(teams, run)) == (
            count,
            [],
        )
    run = client.wait(client.start("hr_dag"), 3 * PATIENCE)
    assert "Airflow's home with another team" in warnings_of(teams, run)[-1]


def test_a_restart_and_a_killed_warden(teams):
    os.mkfifo(gate := teams.ground.folder / "etl/gate")
    script = f"echo up; read go < {gate}; echo 1 | tee m data/m; python -S probe.py"
    task = {"shell": script, "files": ["m"], "writes": {"etl_rows": "data"}}
    for kills_warden in (False, True):
        run = teams.start("long.yaml", f"workflow: etl_long\ntasks: {json.dumps({'t': task})}")
        until(lambda run=run: "up" in teams.log(run, "t"))
        if kills_warden:
            os.kill(teams.node.warden(), signal.SIGKILL)
            until(lambda run=run: len(teams.client.task(run, "t").attempts) == 2)
        else:
            teams.node.kill()
            teams.node = teams.start_node().ready()
        gate.write_text("\n")
        assert teams.client.wait(run, PATIENCE).state == "SUCCEEDED", teams.shown(run)
        assert len(teams.client.task(run, "t").attempts) == 1 + kills_warden
        assert json.dumps(OWN) in teams.log(run, "t")
    assert (teams.ground.data / f"worker/attempts/{run}/t.1.out").read_text() == "up\n"


def test_checkpoints_follow_when_isolation_is_turned_off(teams):
    script = "cat $GRAMPUS_CHECKPOINTS/m 2>&- || { echo saved > $GRAMPUS_CHECKPOINTS/m; exit 1; }"
    run = teams.run_task("FAILED", shell=script, checkpoints=True)
    teams.client.set_isolation("off")
    done = teams.ground.cli("run", "retry", run, "--wait")
    teams.client.set_isolation("on")
    assert teams.log(run, "t") == "saved\n", done.stderr


@pytest.mark.peers
def test_a_gang_on_two_workers(tmp_path):
    with test_gangs.two_workers(tmp_path) as ground, ground.client() as client:
        client.users.add("anna", "author", "s*")
        client.set_isolation("on")
        closed = f"cat {ground.data}/token {tmp_path}/*/credentials.toml | grep -q . && exit 1"
        meet = "cd $GRAMPUS_CHECKPOINTS; touch $RANK; until ls 0 1; do sleep 0.1; done"
        task = {"shell": f"{closed}; {meet}", "nodes": 2, "checkpoints": True}
        text = f"{test_gangs.SHARDS}  meet: {json.dumps(task)}"
        run = client.wait(client.start(ground.write("shards.yaml", text)), PATIENCE)
        assert run.state == "SUCCEEDED", run.reason
