"""The Python examples of the manual pass pyright, which editors use."""

import ast
import json
import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import grampus
from grampus.cli.project.template import project_files

pytestmark = pytest.mark.nodejs
ROOT = Path(__file__).parents[3]
#: What a fragment takes from its page. Other names that it doesn't define have an unknown type.
CONTEXT = f"""\
# pyright: reportUndefinedVariable=false
import grampus
from grampus import {", ".join(grampus.__all__)}
client = Client()
async def fragment():
"""


def as_module(code):
    """Returns None for what isn't Python by itself, such as a decorator or a notebook's magic."""
    try:
        ast.parse(code)
    except SyntaxError:
        return None
    if "await client" in code:
        code = "client = await connect()\n" + code  # It is not the usual client.
    return code if re.match(r"# \S+\.py", code) else CONTEXT + textwrap.indent(code, "    ")


def test_the_examples_have_no_type_errors(tmp_path):
    for page in [ROOT / "README.md", *(ROOT / "docs").rglob("*.md")]:
        text, folder = page.read_text(), tmp_path / page.relative_to(ROOT)
        folder.mkdir(parents=True)
        for block in re.finditer(r"^( *)```python\n(.*?)^\1```", text, re.DOTALL | re.MULTILINE):
            if code := as_module(textwrap.dedent(block[2])):
                line = text.count("\n", 0, block.start()) + 1
                (folder / f"line_{line}.py").write_text(code)
    example = project_files(tmp_path, "shop", with_example=True)[tmp_path / "workflows/orders.py"]
    (tmp_path / "orders.py").write_text(example.replace("# To run it every morning: ", ""))
    done = subprocess.run(
        [sys.executable, "-m", "pyright", "--outputjson", "--pythonpath", sys.executable, "."],
        cwd=tmp_path, env=os.environ | {"PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    report = json.loads(done.stdout)
    errors = [
        f"{Path(each['file']).relative_to(tmp_path)}: {each['message']}"
        for each in report["generalDiagnostics"]
        if each["severity"] == "error"
        # Libraries such as boto3 aren't installed.
        and (each.get("rule") != "reportMissingImports" or "grampus" in each["message"])
    ]
    assert report["summary"]["filesAnalyzed"] > 50
    assert not errors, "\n".join(errors)
