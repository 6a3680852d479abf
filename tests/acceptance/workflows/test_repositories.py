"""A repository runs on a node as it does in its checkout, with its files and its lock file."""

import base64
import json
import subprocess
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from uv import find_uv_bin

from tests.support.processes.node import Ground
from tests.support.samples.checkouts import commit_all, write_files
from tests.support.samples.wheels import make_wheel

PYPROJECT = """
project = {name = "shop", version = "1.0", dependencies = ["tool"], requires-python = ">=3.11"}
build-system = {requires = [], build-backend = "backend", backend-path = ["."]}
tool.uv.index = [{name = "corp", url = "URL/private"}]
"""
BACKEND = """
import shutil
def build_editable(folder, *args, **kwargs):
    shutil.copy("shop-1.0-py3-none-any.whl", folder)
    return "shop-1.0-py3-none-any.whl"
"""
PACKAGE = """
from importlib.metadata import version
from pathlib import Path
def describe():
    config = (Path(__file__).parents[2] / "config").read_text()
    return f"{config} shop={version('shop')} tool={version('tool')}"
"""
FLOW = """
from pathlib import Path
from grampus import task, workflow
import helper, shop

@task
def read():
    return [shop.describe(), (Path(__file__).parent / "config").read_text(), helper.queries()]

@workflow
def reads():
    read()
    read.options(name="reused", reuse=True)()
"""


class Index(SimpleHTTPRequestHandler):
    def send_head(self):
        login = f"Basic {base64.b64encode(b'ada:sesame').decode()}"
        if self.path.startswith("/private") and self.headers["Authorization"] != login:
            return self.send_error(401)
        return super().send_head()


@pytest.fixture
def index(tmp_path):
    make_wheel(tmp_path / "private/tool", "tool", "")
    make_wheel(tmp_path / "public/tool", "tool", "", "9.0")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Index, directory=tmp_path)) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_repository_runs_as_it_is(tmp_path, index):
    ground, root = Ground(tmp_path), tmp_path / "shop"
    ground.env |= {
        "UV_DEFAULT_INDEX": f"{index}/public", "UV_NO_CACHE": "1", "UV_PYTHON_DOWNLOADS": "never",
        "UV_INDEX_CORP_USERNAME": "ada", "UV_INDEX_CORP_PASSWORD": "sesame",
    }  # fmt: skip
    pyproject = PYPROJECT.replace("URL", index)
    files = {
        "grampus.yaml": "project: shop\nformat: 3\nworkflows: [flows]",
        "pyproject.toml": pyproject, "backend.py": BACKEND, "src/shop/__init__.py": PACKAGE,
        "flows/reads.py": FLOW, "config": "company", "flows/config": "team", "sql/a.sql": "",
        "flows/helper.py": "import glob\ndef queries(): return glob.glob('sql/*')",
    }  # fmt: skip
    write_files(root, files)
    make_wheel(root, "shop", "")
    subprocess.run([find_uv_bin(), "lock"], cwd=root, env=ground.env, check=True)
    make_wheel(tmp_path / "private/tool", "tool", "", "2.0")
    commit = commit_all(root)

    def cli(*arguments):
        done = ground.cli(*map(str, arguments))
        assert done.returncode == 0, done.stderr + done.stdout
        return done.stdout.strip()

    def submit(*flags):
        code = "import os, shop; print(shop.describe(), os.environ['GRAMPUS_COMMIT'])"
        return cli("submit", "--folder", root, *flags, "python", "-c", code)

    with ground.up():
        assert submit() == f"company shop=1.0 tool=1.0 {commit}"
        write_files(root, {".python-version": "3.99"})
        commit = commit_all(root)
        cli("deploy", root)
        cli("run", "start", "reads", "--wait")
        assert ".python-version asks for Python 3.99" in cli("run", "show", "last")
        for task in ("read", "reused"):
            result = json.loads(cli("run", "result", "last", task))
            assert result == ["company shop=1.0 tool=1.0", "team", ["sql/a.sql"]]

        # Outside of a project, a named pyproject.toml brings its lock file too.
        (root / "grampus.yaml").unlink()
        check = "python -c \"import importlib.metadata as m; assert m.version('tool') == '1.0'\""
        flow = {"workflow": "w", "requires": "pyproject.toml", "tasks": {"a": {"shell": check}}}
        write_files(root, {"w.yaml": json.dumps(flow)})
        cli("run", "start", root / "w.yaml", "--wait")

        write_files(root, {"pyproject.toml": pyproject.replace('"tool"', '"tool>1"')})
        assert "run `uv lock`" in ground.cli("submit", "--folder", str(root), "true").stderr

        # Without a lock file, the private index still comes before the public one.
        (root / "uv.lock").unlink()
        assert submit("--requires", "pyproject.toml") == f"company shop=1.0 tool=2.0 {commit}-dirty"
