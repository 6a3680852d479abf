"""A library is imported early only if none of the user's code could have affected it."""

import pytest

from grampus.worker.staging.preloading import libraries_of

LATE = "\ndef f():\n    'Doc.'\n    import numpy\n    g()\n    import pandas"


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("import pandas as pd\nfrom scipy import stats", "pandas scipy:stats"),
        ("import numpy, os\nos.environ['A'] = '1'\nimport pandas", "numpy os"),
        ("import os\nx = os.environ.setdefault('A', '1')\nimport numpy", ""),
        ("import os\nclass A:\n    x = os.putenv('A', '1')\nimport numpy", ""),
        ("import sys\nsys.path += ['vendor']\nimport numpy", ""),
        ("import inhouse\nimport numpy", ""),
        ("from pkg import settings\nimport numpy", ""),
        ("import pkg.plain\nimport numpy", "scipy numpy"),
        ("import duckdb\nimport numpy", "numpy"),
        ("import yaml", ""),
        ("import numpy\nGRAMPUS_WARM = False", ""),
        ("import numpy\n(", ""),
        ("from datetime import date\nDAY = date.today()" + LATE, "datetime:date numpy"),
        ("from grampus import task\n@task(retry=1)" + LATE, "grampus:task numpy"),
        ("@own_decorator" + LATE, ""),
        (LATE + "\nconfigure()", ""),
    ],
)
def test_what_is_preloaded(tmp_path, source, expected):
    (tmp_path / "pkg").mkdir()
    files = {
        "flow": source,
        "yaml": "",
        "pkg/settings": "import os\nos.environ['A'] = '1'",
        "pkg/plain": "from . import other",
        "pkg/other": "import scipy, flow",
    }
    for name, text in files.items():
        (tmp_path / f"{name}.py").write_text(text)
    found = libraries_of(str(tmp_path), "flow:f")
    assert (" ".join(found.imports) if found else "") == expected
