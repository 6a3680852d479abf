"""Runs the commands and programs of the three pages about models on a real node."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.pages import arguments_of, comes_out, commands_of
from tests.ports import free_port

DOCS = Path(__file__).parents[2] / "docs" / "serving"
PAGE = "".join((DOCS / f"{name}.md").read_text() for name in ("models", "serving", "scoring"))


@pytest.fixture(scope="module")
def env(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Variables for commands that find the node of these tests."""
    folder = tmp_path_factory.mktemp("node")
    kept = {k: v for k, v in os.environ.items() if not k.startswith("GRAMPUS_")}
    kept["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{kept.get('PATH', '')}"
    return kept | {
        "GRAMPUS_STATE": str(folder / "state"),
        "XDG_CONFIG_HOME": str(folder / "etc"),
        "GRAMPUS_DATA": str(folder / "data"),
    }


@pytest.fixture(scope="module")
def port(env: dict[str, str]) -> Iterator[int]:
    """The port of a node."""
    port = free_port()
    command = [sys.executable, "-m", "grampus.cli.main", "up", "--listen", f"127.0.0.1:{port}"]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout is not None
            assert node.stdout.readline().startswith("ready ")
            yield port
        finally:
            node.terminate()
            node.wait(30)


def test_what_the_page_shows_comes_out(env: dict[str, str], port: int, tmp_path: Path) -> None:
    def run(command: list[str]) -> str:
        done = subprocess.run(
            command, env=env, cwd=tmp_path, capture_output=True, text=True, timeout=120
        )
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    blocks = re.findall(r"```(?:yaml|python)\n(.*?)```", PAGE, re.DOTALL)
    files = {match[1]: text for text in blocks if (match := re.match(r"# (\S+)\n", text))}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    commands = commands_of(PAGE)
    assert len(commands) > 7
    for command, wanted in commands:
        out = run(arguments_of(command.replace(":8472/", f":{port + 2}/")))
        assert not wanted or comes_out(wanted, out), f"{command}: {out}"
        if "training.py" in command:
            answer = run(["grampus", "run", "result", "last", "check"])
            assert json.loads(answer) == pytest.approx(5)
    programs = [text for text in blocks if text not in files.values()]
    assert len(programs) == 2
    printed = "".join(run([sys.executable, "-c", program]) for program in programs)
    assert "[10. 14.]" in printed
    assert "delay@1 {'error': 4.1} ('candidate', 'prod')" in printed


def test_a_class_gets_the_folder_of_its_files(tmp_path: Path) -> None:
    import numpy as np

    (text,) = re.findall(r"```python\n(# predictor\.py\n.*?)```", PAGE, re.DOTALL)
    names: dict[str, type] = {}
    exec(text, names)
    (tmp_path / "weights").mkdir()
    np.save(tmp_path / "weights" / "w.npy", np.array([1.0, 2.0]))
    assert names["Predictor"](tmp_path).predict(np.array([[1.0, 1.0]])).tolist() == [3.0]
