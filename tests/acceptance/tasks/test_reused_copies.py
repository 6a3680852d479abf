"""Whatever a task or a disk does to a copy that a worker reuses, the next task gets the original.

Each reused thing has a folder with the files `a.txt` and `b.txt`. They have the same size.
"""

import itertools
import shutil

import pytest

from grampus.datasets.scans import _boot_and_disk
from grampus.storage.damage_notes import read_damage
from tests.support.fakes.failing_disk import failing_disk
from tests.support.ports import free_port
from tests.support.processes.node import Ground
from tests.support.samples.wheels import make_wheel
from tests.support.waiting import PATIENCE, until

FILES = {"a.txt": "right\n", "b.txt": "wrong\n"}
SHOW, ORIGINAL = "ls *.txt; cat a.txt", "a.txt\nb.txt\nright\n"
#: They run in that folder. `$OLD` is a copy of it, with its times.
CHANGES = {
    "cp -p": "cp -p b.txt a.txt",
    "rsync -a": "rsync -a --checksum b.txt a.txt",
    "tar x": "tar c -C $OLD --transform s/b/a/ b.txt | tar x --overwrite",
    "in place": "dd if=b.txt of=a.txt conv=notrunc",
    "sed -i": "sed -i s/right/wrong/ a.txt",
    "rename": "mv b.txt a.txt",
    "new file": "cp -p b.txt c.txt",
    "link": "ln -sf b.txt a.txt",
}
FLOW = """\
import subprocess
from pathlib import Path

def beside_module(command):
    subprocess.run(command, shell=True, check=True, cwd=Path(__file__).parent / "pair")

def make():
    return Path("pair").absolute()

def switch():
    subprocess.run(["cp", "-p", "pair/b.txt", "pair/a.txt"], check=True)
    return Path("pair/a.txt")

def read_table():
    import whale
    print(whale.table, whale.table.read_text())

def large():
    return "x" * 3_000_000

def distinct(text):
    print(set(text))
"""
WHALE = """\
from pathlib import Path
table = Path(__file__).parent / "pair/table"
table.touch(exist_ok=False)
"""
RUN = "printenv COMMAND | sh"
#: The first path in this file is that of the shared environment's packages.
IN_ENVIRONMENT = f"cd $(grep -o '/[[:alnum:]_./-]*' $GRAMPUS_LAYER/*.pth | head -1)/pair && {RUN}"
WHEEL = "./whale-1.0-py3-none-any.whl"
BESIDE = 'python: {call: "flow:beside_module", args: {command: "{{ params.command }}"}}'
#: The tasks of a workflow whose task `t` runs a command in the folder.
TASKS = {
    "folder": f't: {{shell: "cd pair && {RUN}"}}',
    "large_folder": f't: {{shell: "cd pair && {RUN}"}}',
    "bundle": f"t: {{{BESIDE}}}",
    "reused_folder": f"t: {{{BESIDE}, reuse: true}}",
    "environment": f't: {{shell: "{IN_ENVIRONMENT}", requires: [{WHEEL}]}}',
    "dataset": f't: {{shell: "cd data && {RUN}", reads: {{pair: data}}, scratch: [data]}}',
    "input": f'm: {{python: "flow:make"}}, t: {{shell: "cd {{{{ tasks.m.output }}}} && {RUN}"}}',
}


class User:
    def __init__(self, ground, client):
        self.ground, self.client, self.numbers = ground, client, itertools.count()

    def publish(self, name, tasks):
        folder = self.ground.folder / name
        (folder / "pair").mkdir(parents=True, exist_ok=True)
        for file, text in FILES.items():
            (folder / "pair" / file).write_text(text)
        (folder / "flow.py").write_text(FLOW)
        (folder / f"{name}.txt").write_text("x" * (300_000 if "large" in name else 1))
        shutil.copy(self.ground.folder / WHEEL, folder)
        head = f'workflow: {name}\ninclude: [pair, {name}.txt]\nparams: {{command: ""}}\n'
        tasks = tasks.replace("{shell:", '{env: {COMMAND: "{{ params.command }}"}, shell:')
        (folder / "flow.yaml").write_text(f"{head}tasks: {{{tasks}}}\n")
        self.client.apply(folder / "flow.yaml")

    def run(self, name, command=""):
        self.last = self.client.wait(self.client.start(name, {"command": command}), PATIENCE)
        assert self.last.state == "SUCCEEDED", self.last.reason
        return "".join(piece.text for piece in self.client.logs(self.last, "t"))

    def run_in(self, reused, command):
        if reused == "model":
            return self.run_in_replica(command)
        if reused == "uv_cache" and command != SHOW:
            (module,) = (self.ground.folder / "uv").glob("archive-v*/*/orca.py")
            return self.run("folder", f"cd {module.parent}/pair && {command}")
        if reused == "uv_cache":  # Another list gets another environment.
            requires = f"[orca, --constraint unused<{next(self.numbers) + 1}]"
            self.publish(reused, f't: {{shell: "{IN_ENVIRONMENT}", requires: {requires}}}')
        return self.run(reused, command)

    def run_in_replica(self, command):
        name = f"replica{next(self.numbers)}"
        out = self.ground.folder / name
        script = f"cd $GRAMPUS_MODEL_DIR; ({command}) > {out}.new && mv {out}.new {out}; sleep 600"
        file = self.ground.folder / "folder" / "service.yaml"
        file.write_text(f"service: {name}\nmodel: pair@1\nshell: '{script}'\n")
        self.client.apply(file)
        until(out.exists)
        self.client.service(name).delete()
        return out.read_text()


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("reused"))
    pair = {f"pair/{name}": text for name, text in FILES.items()}
    make_wheel(ground.folder, "whale", WHALE, more=pair)
    make_wheel(ground.folder / "index", "orca", "", more=pair)
    settings = f'no-index = true\nfind-links = ["{ground.folder}/index"]\n'
    ground.env["UV_CONFIG_FILE"] = str(ground.write("settings.toml", settings))
    ground.env["UV_CACHE_DIR"] = str(ground.folder / "uv")
    with (
        ground.up("--slots=2", "--listen", f"127.0.0.1:{free_port()}"),
        ground.client(PATIENCE) as client,
    ):
        user = User(ground, client)
        for name, tasks in TASKS.items():
            user.publish(name, tasks)
        client.datasets.put("pair", ground.folder / "folder/pair")
        assert ground.cli("model", "add", "pair", f"{ground.folder}/folder/pair").returncode == 0
        yield user


# Each reused thing gets another quarter of the changes, so every run has all of both.
@pytest.mark.rotates("quarter")
@pytest.mark.parametrize("quarter", range(4))
@pytest.mark.parametrize("reused", [*TASKS, "uv_cache", "model"])
def test_no_task_changes_what_the_next_one_gets(user, reused, quarter):
    assert user.run_in(reused, SHOW) == ORIGINAL
    for name, change in list(CHANGES.items())[quarter::4]:
        if not shutil.which(change.split()[0]):
            continue
        # The worker's own copy, unlike that of the first attempts, is what warm ones import.
        where = "cd $(dirname $(find $WORKER/bundles -name bundle.txt))/pair && "
        command = where.replace("$WORKER", f"{user.ground.data}/worker") * (reused == "bundle")
        command += "{ test -w a.txt || chmod -R u+w .; } && OLD=$(mktemp -d) && cp -a . $OLD"
        command += f" && {change} && touch -h -r $OLD/a.txt a.txt && touch -r $OLD ."
        user.run_in(reused, command)
        if reused == "environment":
            assert "its Python environment changed" in user.last.warnings[0].text
        assert user.run_in(reused, SHOW) == ORIGINAL, name
        assert reused == "model" or not user.last.warnings


def test_a_package_that_a_task_adds_is_removed_with_a_warning(user):
    folder = user.run("environment", "mkdir ../more && touch ../more/x.py && pwd")
    assert "site-packages/more)" in user.last.warnings[0].text
    assert user.run("environment", "test -e ../more || pwd") == folder


def test_a_reused_process_never_loses_the_file_that_its_package_has_generated(user):
    reader = f't: {{python: "flow:read_table", reuse: true, requires: [{WHEEL}]}}'
    user.publish("generated", reader)
    assert user.run("generated") == user.run("generated") == user.run("generated")
    assert not user.last.warnings


def test_a_change_in_one_environment_reaches_no_other(user):
    user.publish("first", f't: {{shell: "{IN_ENVIRONMENT}", requires: [orca]}}')
    user.publish("second", f't: {{shell: "{IN_ENVIRONMENT}", requires: [orca==1.0]}}')
    other = user.run("second", "pwd").strip()
    assert user.run("first", f"echo more >> a.txt; cd {other}; {SHOW}") == ORIGINAL


def test_a_warm_task_that_writes_beside_its_module_warns_and_stops_sharing_it(user):
    user.publish("warm", TASKS["bundle"])
    until(lambda: "/bundles/" in user.run("warm", "pwd"))
    assert "/bundles/" in user.run("warm", f"pwd; {CHANGES['cp -p']}")
    assert "beside its module changed while it ran (pair/a.txt)" in user.last.warnings[0].text
    assert user.run("warm", SHOW) == ORIGINAL
    assert "/bundles/" not in user.run("warm", "pwd")


def test_a_returned_path_brings_a_file_that_was_copied_with_its_time(user):
    user.publish("switch", 's: {python: "flow:switch"}, t: {shell: "cat {{ tasks.s.output }}"}')
    assert user.run("switch") == FILES["b.txt"]


@pytest.mark.parametrize("reused", ["folder", "large_folder", "dataset", "model"])
def test_a_flipped_bit_does_not_reach_the_next_run(user, reused):
    user.run_in(reused, SHOW)
    worker = user.ground.data / "worker"
    pattern = {"dataset": "datasets/copies/*/files/a.txt", "model": "models/*/files/a.txt"}
    trees = [*worker.glob(f"bundles/*/{reused}.txt"), *worker.glob(f"copies/*/*/{reused}.txt")]
    files = [each.parent / "pair/a.txt" for each in trees]
    if reused in pattern:
        files = until(lambda: list(worker.glob(pattern[reused])))
    noted = read_damage(user.ground.data)
    with failing_disk(*files) as flip_bits:
        assert user.run_in(reused, SHOW) == ORIGINAL
        assert read_damage(user.ground.data) == noted, "what programs change is no damage"
        flip_bits()
        assert user.run_in(reused, SHOW) == ORIGINAL
    # Elsewhere, a dataset's change times don't tell a disk from a program.
    if reused != "dataset" or _boot_and_disk(bytes(worker)):
        assert read_damage(user.ground.data) != noted


#: Tasks that use more than their own copy of the bundle.
BUNDLE_USERS = {
    "large_seed": f'shell: "cd pair && {RUN}", writes: {{seeded: pair}}',
    "large_wheel": f'shell: "{IN_ENVIRONMENT}", requires: [{WHEEL}, --constraint unused<99]',
    "large_cache": f'shell: "cd pair && {RUN}", cache: true, scratch: [pair]',
}


@pytest.mark.rotates("name", every=3)
@pytest.mark.parametrize("name", BUNDLE_USERS)
def test_a_large_bundle_is_read_before_it_is_used(user, name):
    # The last task leaves a clean copy, which the next run takes without reading the bundle.
    user.publish(name, f't: {{{BUNDLE_USERS[name]}}}, last: {{shell: "true", after: [t]}}')
    # Each change makes the next run build the environment again, or miss the cache.
    user.run(name, "echo 1 >> b.txt")
    (marker,) = user.ground.data.glob(f"worker/bundles/*-*/{name}.txt")
    with failing_disk(file := marker.parent / "pair/a.txt") as flip_bits:
        user.run(name, "echo 2 >> b.txt")
        flip_bits()
        shown = user.run(name, f"{SHOW}; cat {user.ground.data}/damage.json")
    assert shown.startswith(ORIGINAL)
    assert str(file) in shown, "the damage is found before the task starts"


def test_a_damaged_input_fails_the_task_if_there_is_no_other_copy(user):
    reader = 't: {python: {call: "flow:distinct", args: {text: "{{ tasks.m.output }}"}}}'
    user.publish("damaged", f'm: {{python: "flow:large"}}, {reader}')
    assert user.run("damaged") == "{'x'}\n"
    blob = max(user.ground.data.glob("blobs/??/*"), key=lambda path: path.stat().st_size)
    with failing_disk(blob) as flip_bits:
        flip_bits()
        again = user.ground.cli("run", "retry", user.last.id, "--from", "t", "--wait")
    assert again.returncode
    assert "the output of m is lost" in again.stdout + again.stderr


def test_runs_that_see_each_others_files_inside_a_package_are_warned(user, tmp_path):
    wait = f"cd {tmp_path}; touch began; timeout 300 sh -c 'until test -e go; do sleep .05; done'"
    reader = user.client.start("environment", {"command": wait})
    until((tmp_path / "began").exists)
    user.run("environment", "touch c.txt")
    (tmp_path / "go").touch()
    for run in user.last, user.client.wait(reader, PATIENCE):
        assert "pair/c.txt" in run.warnings[0].text
    user.run("environment", "touch c.txt")
    assert not user.last.warnings


def test_a_trial_and_a_sub_workflow_change_nothing_for_later_runs(user):
    command = CHANGES["cp -p"]
    user.publish("parent", f't: {{workflow: {{name: folder, params: {{command: "{command}"}}}}}}')
    assert user.client.wait(user.client.start("parent"), PATIENCE).state == "SUCCEEDED"
    assert user.run("folder", SHOW) == ORIGINAL
    file = str(user.ground.folder / "folder/flow.yaml")
    trial = user.ground.cli("run", "start", file, "--trial", "--wait", "-p", f"command={command}")
    assert trial.returncode == 0, trial.stderr
    assert user.run("folder", SHOW) == ORIGINAL
