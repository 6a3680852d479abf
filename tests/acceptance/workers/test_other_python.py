"""Jobs, tasks and models in another Python than the worker's, which uv fetches from a mirror."""

import json
import platform
import shutil
import subprocess
import sys
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from grampus.system.uv_program import find_uv
from tests.support.processes.node import Ground

pytestmark = [pytest.mark.peers, pytest.mark.timeout(900)]

MINOR = 12 if sys.version_info.minor == 13 else 13
VERSION = f"3.{MINOR}"
RELEASES = "https://github.com/astral-sh/python-build-standalone/releases/download"
PROJECT = f"""[project]
name = "course"
version = "1"
requires-python = "=={VERSION}.*"
dependencies = ["scikit-learn"]
"""
STEPS = """import sys, numpy
from sklearn.base import BaseEstimator

class Minor(BaseEstimator):
    n_features_in_ = 1
    def predict(self, X):
        return numpy.full(len(X), sys.version_info.minor)

def where():
    import yaml, pydantic
    return sys.version_info.minor
"""
TRAIN = "import joblib, steps; joblib.dump(steps.Minor(), 'model.joblib'); print(steps.where())"


@pytest.fixture(scope="module")
def mirror(tmp_path_factory):
    """Returns the variables with which uv downloads conda's Python from this machine."""
    folder = tmp_path_factory.mktemp("mirror")
    if (program := shutil.which("micromamba")) is None:
        pytest.skip("there is no micromamba")
    create = [program, "create", "-yq", "-p", folder / "python", "-c", "conda-forge"]
    subprocess.run([*create, f"python={VERSION}"], check=True, timeout=600)
    pack = ["tar", "--use-compress-program=gzip -1", "-cf", "python.tar.gz", "python"]
    subprocess.run(pack, cwd=folder, check=True)
    shutil.rmtree(folder / "python")
    download = {
        "name": "cpython", "arch": {"family": platform.machine(), "variant": None}, "os": "linux",
        "libc": "gnu", "major": 3, "minor": MINOR, "patch": 0, "prerelease": "",
        "url": f"{RELEASES}/python.tar.gz", "sha256": None, "variant": None,
    }  # fmt: skip
    (folder / "list.json").write_text(json.dumps({"python": download}))
    handler = partial(SimpleHTTPRequestHandler, directory=folder)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield {
            "UV_PYTHON_INSTALL_MIRROR": f"http://127.0.0.1:{server.server_port}",
            "UV_PYTHON_DOWNLOADS_JSON_URL": str(folder / "list.json"),
            "UV_PYTHON_PREFERENCE": "only-managed",
        }
        server.shutdown()


def test_a_locked_project_is_trained_served_and_scored_in_its_python(tmp_path, mirror):
    ground, project = Ground(tmp_path), tmp_path / "course"
    project.mkdir()
    (project / "pyproject.toml").write_text(PROJECT)
    (project / "steps.py").write_text(STEPS)
    own = ground.env | mirror | {"UV_PYTHON_INSTALL_DIR": str(tmp_path / "of-user")}
    subprocess.run([find_uv(), "lock"], cwd=project, env=own, check=True)
    ground.env |= mirror | {"UV_PYTHON_INSTALL_DIR": str(tmp_path / "of-worker")}

    def run(*arguments):
        done = subprocess.run(
            [*ground.base_command, *arguments],
            cwd=project, env=ground.env, capture_output=True, text=True, timeout=600,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    with ground.up(), ground.client(timeout=600) as client:
        assert run("submit", "--", "python", "-c", TRAIN) == f"{MINOR}\n"
        run("model", "add", "minor", "model.joblib", "--from-run", "last", "--columns", "x")
        assert f"python=={VERSION}" in run("model", "show", "minor@1")

        ground.write("course/rows.csv", "x\n1\n")
        run("model", "score", "minor@1", "rows.csv", "--out", str(tmp_path / "out"), "--wait")
        (scored,) = (tmp_path / "out").glob("*.csv")
        assert scored.read_text().split()[-1].endswith(str(MINOR))

        ground.write("course/minor.yaml", "service: minor\nmodel: minor@1\n")
        run("service", "apply", "minor.yaml", "--wait")
        assert str(MINOR) in str(client.models.predict("minor", {"x": [1.0]}))

        tasks = {"where": {"python": "steps:where", "requires": ["uv.lock"]}}
        ground.write("course/flow.yaml", json.dumps({"workflow": "flow", "tasks": tasks}))
        run("run", "start", "flow.yaml", "--wait")
        assert client.result("last", "where") == MINOR

        install = "pip install -q six && python -c 'import six' && python -V"
        said = run("submit", "--no-folder", "--python", VERSION, "--", "sh", "-c", install)
        assert said.startswith(f"Python {VERSION}.")
