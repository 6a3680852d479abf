"""`grampus submit` on a real node."""

import json
import shutil
import signal
import subprocess

import pytest

from tests.support.processes.node import Ground

SCRIPT = """echo "out $1"; echo "err $1" >&2
[ "$GRAMPUS_ATTEMPT" = 1 ] && [ "$1" != ok ] && exit 3
exit ${CODE:-0}
"""


def test_jobs_print_their_output_and_pass_on_their_exit_code(tmp_path):
    ground = Ground(tmp_path)
    (tmp_path / "my-project").mkdir()
    ground.write("my-project/job.sh", SCRIPT)
    (programs := tmp_path / "bin").mkdir()
    (programs / "sh").symlink_to("/bin/sh")
    ground.env["PATH"] = str(programs)  # Without podman.
    submit = ("submit", "--folder", str(tmp_path / "my-project"))
    with ground.up(), ground.client() as client:
        done = ground.cli(*submit, "--retry", "1", "-e", "CODE=7", "sh", "job.sh", "--lr")
        assert (done.returncode, done.stdout) == (7, "out --lr\n" * 2), done.stderr
        assert done.stderr.splitlines().count("err --lr") == 2
        assert "attempt 1 FAILED" in done.stderr
        assert client.run("last").workflow == "job_my_project"

        sweep = ("--each", "x=bad,ok", "--max-parallel", "1", "--", "sh", "job.sh", "{x}")
        done = ground.cli(*submit, "--files", "typo.txt", *sweep)
        assert (done.returncode, done.stdout) == (1, "job.0 | out bad\njob.1 | out ok\n")
        assert "job.0 failed: x=bad" in done.stderr
        assert "job.1: did not keep typo.txt" in done.stderr

        done = ground.cli(*submit, "sh", "-c", "echo KEY=1 > .env; echo 7 > score")
        assert done.returncode == 0, done.stderr
        assert "did not keep .env: it usually holds credentials" in done.stderr
        assert "on its worker" not in done.stderr
        assert ground.cli("run", "files", "last", "job", "score", "--to", "-").stdout == "7\n"
        assert ground.cli("run", "files", "last", "job", ".env", "--to", "-").returncode != 0

        done = ground.cli(*submit, "--detach", "--label", "disk=sdd", "true")
        assert (done.returncode, "sdd" in done.stderr) == (0, True), done.stderr

        argv = [*ground.base_command, *submit, "--image", "acme/train", "true"]
        with subprocess.Popen(argv, env=ground.env, stderr=subprocess.PIPE, text=True) as waiting:
            assert any("install bubblewrap" in line for line in waiting.stderr)
            waiting.send_signal(signal.SIGINT)
            assert "continues" in waiting.stderr.read()
        assert waiting.returncode == 130
        assert not client.run("last").final


TRAIN = """[ -e "$1/last" ] || { echo best >best.txt; ln -s "$1/steps" "$1/last"; }
printf '%s ' "VERSION$2$MARK" >>"$1/last"; cat "$1/steps"; echo
[ VERSION = new ] || [ "$2" = ok ]
"""


class TestResuming:
    @pytest.fixture(scope="class")
    @staticmethod
    def ground(tmp_path_factory):
        ground = Ground(tmp_path_factory.mktemp("node"))
        (ground.folder / "project").mkdir()
        with ground.up():
            yield ground

    @pytest.fixture
    def client(self, ground):
        with ground.client() as client:
            yield client

    @pytest.fixture
    def submit(self, ground):
        def submit(version, *arguments, code=0):
            ground.write("project/train.sh", TRAIN.replace("VERSION", version))
            done = ground.cli("submit", "--folder", str(ground.folder / "project"), *arguments)
            assert done.returncode == code, done.stderr
            return done

        return submit

    def test_a_job_continues_from_a_copy(self, ground, client, submit):
        options = "-e", "MARK=!", "--memory", "200M", "--timeout", "1h"
        failed = submit("old", *options, "sh", "train.sh", "{checkpoints}", "", code=1)
        first = client.run("last").id
        advice = advised(ground.cli("run", "retry", first, "--latest").stderr)
        assert f"after you fix the code:  grampus {' '.join(advice)}\n" in failed.stderr
        assert submit("new", *advice[1:], "--cpu", "0.5").stdout == "old! new! \n"
        run = client.run("last")
        task = client.workflow(run.workflow, run.version).definition["tasks"][0]
        assert (task["timeout"], set(task["resources"])) == (3_600_000, {"cpu", "memory"})
        assert "best.txt" in str(client.files(run.id, "job").items)
        done = submit("new", "--resume", run.id, "sh", "train.sh", "{checkpoints}", "er")
        assert done.stdout == "old! new! newer! \n"

        (steps,) = ground.folder.glob(f"**/checkpoints/{first}/*/steps")
        assert steps.read_text() == "old! "
        for each in steps.parent.iterdir():
            each.unlink()
        assert "left no checkpoints" in submit("new", "--resume", first, code=125).stderr
        shutil.rmtree(steps.parent)
        assert "are gone" in submit("new", "--resume", first, code=125).stderr
        assert "are gone" in submit("new", "--resume", "last", code=125).stderr
        assert ground.cli(*advised(client.task("last", "job").reason), "--wait").returncode == 0

    def test_a_sweep_continues_its_unfinished_parts(self, submit):
        submit("old", "--each", "x=ok,2", "sh", "train.sh", "{checkpoints}", "{x}", code=1)
        assert "--each" in submit("new", "--resume", "last", "--each", "x=2", code=125).stderr
        assert "{x}" in submit("new", "--resume", "last", "true", code=125).stderr
        assert submit("new", "--resume", "last").stdout == "job.1 | old2 new2 \n"
        lines = sorted(submit("new", "--resume", "last").stdout.splitlines())
        assert lines == ["job.0 | oldok newok ", "job.1 | old2 new2 new2 "]

    def test_a_resumed_attempt_continues_curves_without_steps(self, ground, client):
        script = (
            """echo "{\\"loss\\": $GRAMPUS_ATTEMPT}" >> $GRAMPUS_METRICS;"""
            " test $GRAMPUS_ATTEMPT = 1 || touch $GRAMPUS_CHECKPOINTS/x; test $GRAMPUS_ATTEMPT = 3"
        )
        task = {"checkpoints": True, "retry": {"max": 2, "delay": "0s"}, "shell": script}
        text = json.dumps({"workflow": "curve", "tasks": {"fit": task}})
        client.apply(ground.write("curve.yaml", text))
        run = client.wait(client.start("curve"), 60)
        curve = client.curves(run, "fit")["loss"]
        assert [(each.step, each.value) for each in curve] == [(0, 2), (1, 3)]
        assert [row.metrics["loss"].least for row in client.metrics(run, "fit")] == [2]

    def test_a_job_without_checkpoints_is_refused(self, submit):
        submit("old", "true")
        assert "nothing to resume" in submit("new", "--resume", "last", code=125).stderr

    def test_a_workflow_continues_unless_the_task_is_selected(self, ground, client, submit):
        def publish(command):
            task = f"{{checkpoints: true, shell: 'cd $GRAMPUS_CHECKPOINTS; {command}'}}"
            client.apply(ground.write("fit.yaml", f"workflow: fit\ntasks: {{fit: {task}}}"))

        publish("touch saved; false")
        first = client.wait(client.start("fit"), 60).id
        publish("rm saved")
        advice = advised(submit("new", "--resume", first, code=125).stderr)
        assert "resumes from its checkpoints" in ground.cli(*advice, "--dry-run").stdout
        assert ground.cli(*advice, "--wait").returncode == 0
        newest = advised(ground.cli(*advice, "--from", "fit").stderr)
        assert ground.cli(*newest, "--wait").returncode == 1

        file = str(ground.folder / "fit.yaml")
        assert ground.cli("run", "start", file, "--trial", "--wait").returncode == 1
        advice = advised(submit("new", "--resume", "last", code=125).stderr)
        filled = [{"FILE": file, "TASK": "fit"}.get(word, word) for word in advice]
        assert ground.cli(*filled).returncode == 0

    def test_another_folder_gets_a_note(self, ground, submit):
        submit("old", "sh", "train.sh", "{checkpoints}", code=1)
        assert "another folder" not in submit("new", "--resume", "last").stderr
        assert "another folder" in ground.cli("submit", "--no-folder", "--resume", "last").stderr

    def test_only_authors_of_a_job_resume_it(self, ground, client, submit, monkeypatch):
        users = ("ann", "author", "ml_*"), ("olga", "operator", "*"), ("hugo", "author", "hr_*")
        tokens = {}
        for name, role, pattern in users:
            client.users.add(name, role, pattern, login=False)
            tokens[name] = client.tokens.create(name, user=name).token

        def submit_as(user, *arguments, code):
            monkeypatch.setitem(ground.env, "GRAMPUS_TOKEN", tokens[user])
            return submit(*arguments, code=code)

        submit_as("ann", "old", "sh", "train.sh", "{checkpoints}", code=1)
        resume = "new", "--resume", client.run("last").id
        assert "role author" in submit_as("olga", *resume, code=125).stderr
        assert "there is no run" in submit_as("hugo", *resume, code=125).stderr
        assert submit_as("ann", *resume, code=0).stdout == "old new \n"


def advised(text):
    """Returns the arguments of the command that ends a message."""
    return text.rpartition(": grampus ")[2].split()
