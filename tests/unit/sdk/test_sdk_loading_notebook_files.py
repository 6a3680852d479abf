"""The bundle of a notebook has the modules and files that its cells name."""

from __future__ import annotations

import io
import zipfile

from grampus.sdk.loading.load import load
from tests.support.samples.notebooks import notebook


def test_modules_and_files_of_the_cells_are_bundled(tmp_path):
    needed = {
        "nb/report.ipynb": notebook(
            "source = 'default.csv'",
            "%matplotlib inline\nimport helpers\nfrom common import x\nif x:\n    !wc 'a b.txt'",
            "%%time\nopen('../data/sales.csv'); open('/etc/hostname'); open('../../outside.csv')",
            "%run setup.ipynb\n%run scripts/prepare.py",
            "open('.env'); print('./')",
            "what is this?\nimport late",
        ),
        "nb/setup.ipynb": notebook("import inner\n%run report.ipynb"),
        "nb/helpers.py": "import deeper",
        "nb/scripts/prepare.py": "import tool",
        **dict.fromkeys(("nb/deeper.py", "nb/inner.py", "nb/late.py", "nb/scripts/tool.py"), ""),
        **dict.fromkeys(("common.py", "data/sales.csv", "nb/a b.txt", "nb/default.csv"), ""),
        "nb/given.csv": "",
    }
    others = dict.fromkeys(("nb/unused.py", "helpers.py", "nb/.env", "../outside.csv"), "")
    folder = tmp_path / "project"
    for name, text in (needed | others).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    task = "{notebook: {file: nb/report.ipynb, params: {source: given.csv}}}"
    (folder / "w.yaml").write_text(f"workflow: w\ntasks: {{a: {task}}}")
    (folder / ".grampusignore").write_text(".env")
    (loaded,) = load(folder / "w.yaml")
    assert set(zipfile.ZipFile(io.BytesIO(loaded.bundle)).namelist()) - {"w.yaml"} == set(needed)
