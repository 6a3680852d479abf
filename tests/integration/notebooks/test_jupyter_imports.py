"""What the programs that use Jupyter import at their start."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.workbench


@pytest.mark.parametrize(
    "module",
    [
        "grampus.workbench.interpreter",
        "grampus.workbench.server",
        "grampus.tasks.notebook.execution",
    ],
)
def test_no_grammar_is_built_at_the_start(module):
    """It takes 3 s of processor time."""
    code = f"import sys, {module}; assert 'jsonschema' in sys.modules; print('lark' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "False\n"
