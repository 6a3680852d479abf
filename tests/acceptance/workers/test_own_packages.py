"""What an attempt installs reaches that attempt, and nothing else."""

import json
import site
import venv

import pytest

from grampus.system.uv_program import find_uv
from grampus.tasks.installer.layer import site_of
from tests.support.processes.node import Ground, until
from tests.support.samples.wheels import make_wheel

SOUND = "python -c 'import whale; print(whale.sound)'"
TASKS = """
import subprocess, sys
from importlib.metadata import version

UV = ["uv", "pip", "install", "-q", "--offline", "--python", sys.executable]

def look(wheel=""):
    if wheel:
        subprocess.run([*UV, wheel], check=True)
    asked = ["bash", "-lc", "python -c 'import whale; print(whale.sound)'"]
    return [version("whale"), subprocess.check_output(asked, text=True).strip()]
"""


def files_in(folder):
    found = (x for x in folder.rglob("*") if x.is_file() and "__pycache__" not in x.parts)
    return {path: path.stat().st_mtime_ns for path in found}


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    """A node in an activated environment with `whale` 1.0 and its script, which must not change."""
    folder = tmp_path_factory.mktemp("node")
    venv.create(own := folder / "venv", symlinks=True)
    borrow = f"import site; list(map(site.addsitedir, {site.getsitepackages()!r}))"
    (site_of(own) / "borrowed.pth").write_text(borrow)
    (site_of(own) / "whale.py").write_text("sound = 1")
    (info := site_of(own) / "whale-1.0.dist-info").mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: whale\nVersion: 1.0\n")
    (info / "RECORD").write_text("whale.py,,\nwhale-1.0.dist-info/METADATA,,\n")
    scripts = {"sing": "import whale; print(whale.sound)", "pip": "import pip; pip.main()"}
    for name, code in scripts.items():
        (own / "bin" / name).write_text(f"#!{own}/bin/python\n{code}\n")
        (own / "bin" / name).chmod(0o755)
    (own / "bin" / "uv").symlink_to(find_uv())
    ground = Ground(folder, python=str(own / "bin/python"))
    ground.env |= {"VIRTUAL_ENV": str(own), "PATH": f"{own}/bin:/usr/bin:/bin"}
    ground.env |= {"HOME": str(folder), "UV_OFFLINE": "1"}
    for number in (2, 3):
        make_wheel(folder / "job", "whale", f"sound = {number}", f"{number}.0")
    before = files_in(own)
    with ground.up():
        yield ground
    assert files_in(own) == before


def wheel(ground, number):
    return str(ground.folder / f"job/whale-{number}.0-py3-none-any.whl")


def submit(ground, *options, command):
    folder = ("--folder", str(ground.folder / "job"))
    done = ground.cli("submit", *folder, *options, "--", "sh", "-c", command)
    assert done.returncode == 0, done.stderr
    assert "warning" not in done.stderr.lower()
    return done.stdout.split()


@pytest.mark.rotates("installer", "requires", every=3)
@pytest.mark.parametrize(
    ("installer", "requires"), [("pip", 0), ("uv pip", 0), ("python -m pip", 2), ("uv pip", 2)]
)
def test_a_job_has_what_it_installs_and_the_next_one_does_not(ground, installer, requires):
    options = ["--requires", f"./whale-{requires}.0-py3-none-any.whl"] if requires else []
    look = SOUND if requires else f"{SOUND}; sing; python $(command -v sing)"
    install = f"{installer} install -q --no-index {wheel(ground, 3)} 2>&1 >/dev/null"
    found = submit(ground, *options, command=f"{install} | grep -i error; {look}")
    assert found == ["3"] * (1 if requires else 3)
    assert submit(ground, *options, command=SOUND) == [str(requires or 1)]


def test_a_login_shell_stays_in_the_layer(ground, request):
    request.addfinalizer((ground.folder / ".bash_profile").unlink)
    (ground.folder / ".bash_profile").write_text("PATH=/usr/bin:/bin")
    found = submit(ground, command="echo $VIRTUAL_ENV; bash -lc 'command -v pip uv'")
    assert found[1:] == [f"{found[0]}/bin/pip", f"{ground.folder}/venv/bin/uv"]
    (ground.folder / ".bash_profile").write_text("CONDA_PREFIX=/conda PATH=/conda/bin:/bin")
    assert submit(ground, command="bash -lc 'echo $PATH'") == ["/conda/bin:/bin"]


@pytest.mark.parametrize("reuse", [False, True, "run"])
def test_a_python_task_installs_for_itself(ground, reuse):
    def look(after, **args):
        call = {"call": "looking:look", "args": args}
        return {"python": call, "after": after, "reuse": reuse}

    tasks = {"a": look([]), "b": look(["a"], wheel=wheel(ground, 3)), "c": look(["b"])}
    ground.write("looking.py", TASKS)
    file = ground.write("flow.yaml", json.dumps({"workflow": "flow", "tasks": tasks}))
    done = ground.cli("run", "start", str(file), "--wait")
    assert done.returncode == 0, done.stderr
    with ground.client() as client:
        found = [client.result("last", name) for name in tasks]
    assert found == [["1.0", "1"], ["3.0", "3"], ["1.0", "1"]]


@pytest.mark.parametrize("kind", ["shell", "python"])
def test_a_visitor_installs_for_the_attempt_that_it_visits(ground, kind):
    ready = ground.folder / f"{kind}.ready"
    ground.write("waiting.py", "import os\ndef wait(command): os.system(command)")
    command = f"touch {ready}; sleep 600"
    action = command if kind == "shell" else {"call": "waiting:wait", "args": {"command": command}}
    flow = {"workflow": "waits", "tasks": {"wait": {kind: action}}}
    assert not ground.cli("run", "start", str(ground.write("w.yaml", json.dumps(flow)))).returncode
    until(ready.exists)
    with ground.client() as client:
        run = client.run("last").id
        install = f"uv pip install -q --no-index {wheel(ground, 3)} && {SOUND}"
        done = ground.cli("run", "exec", run, "--", "sh", "-c", install)
        assert done.stdout == "3\n", done.stderr
        assert submit(ground, command=SOUND) == ["1"]
        client.cancel(run)
