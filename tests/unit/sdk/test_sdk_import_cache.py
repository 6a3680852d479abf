"""A deployment skips the import of a file only if it would declare the same again."""

import sys

import pytest

from grampus.sdk.deploying.reading import load_project, open_project
from grampus.sdk.loading.project import import_cache
from grampus.sdk.loading.project.import_cache import ImportCache

FLOW = """\
import os, pathlib, time
from grampus import at_publish, shell, workflow
print("importing", __name__)
{top}
@workflow
def {name}():
    {inside}
    shell(f"echo {{value}}", name="say")
"""
LIBRARY = "../site-packages/company_library.py"
OPTIONAL = "try:\n    from {} import value\nexcept ImportError:\n    value = 'old'"


class Checkout:
    def __init__(self, root, capsys):
        self.root, self._capsys = root, capsys
        self.write("grampus.yaml", "project: p\nformat: 3\nworkflows: [.]\nexclude: [local*]\n")
        self.flow("a", "value = 'a'")

    def write(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def flow(self, name, top, inside="pass"):
        self.write(f"{name}.py", FLOW.format(name=name, top=top, inside=inside))

    def load(self, *, skips=True):
        """Returns what was loaded, and the names of the files that were imported for it."""
        sys.modules.pop("company_library", None)
        project = open_project(self.root)
        if skips:
            project.imports = ImportCache(self.root.parent / "state/imports", self.root)
        loaded = load_project(project)
        return loaded, "".join(self._capsys.readouterr().err.split()[1::2])

    def imported(self):
        return self.load()[1]


@pytest.fixture
def checkout(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(import_cache, "SETTLE_NS", 0)
    # Other tests may be creating files in the folders from which this process has imported.
    monkeypatch.setattr(sys, "path_importer_cache", {})
    monkeypatch.setattr(import_cache, "_modules", list)
    (tmp_path / "state").mkdir()
    for name in ("site-packages", "elsewhere"):
        (tmp_path / name).mkdir()
        monkeypatch.syspath_prepend(tmp_path / name)
    monkeypatch.chdir(tmp_path / "elsewhere")
    made = Checkout(tmp_path / "p", capsys)
    made.load(skips=False)  # Grampus imports some of its own libraries only now.
    yield made
    sys.modules.pop("company_library", None)


READ_BY_LIBRARY = "import pathlib\nvalue = pathlib.Path(__file__ + '.conf').read_text()"
CHANGES = {
    "module": ("from helper import value", "pass", "helper.py", "value = {!r}"),
    "module of the graph": ("", "from helper import value", "helper.py", "value = {!r}"),
    "excluded module": ("from local import value", "pass", "local.py", "value = {!r}"),
    "config": ("value = pathlib.Path('c.txt').read_text()", "pass", "c.txt", "{}"),
    "excluded config": ("", "value = pathlib.Path('local.txt').read_text()", "local.txt", "{}"),
    "library": ("from company_library import value", "pass", LIBRARY, "value = {!r}"),
    "library's config": ("from company_library import value", "pass", f"{LIBRARY}.conf", "{}"),
    "new module": (OPTIONAL.format("local"), "pass", "local.py", "value = {!r}"),
    "new library": (OPTIONAL.format("company_library"), "pass", LIBRARY, "value = {!r}"),
}


@pytest.mark.parametrize("case", CHANGES)
def test_a_file_is_skipped_until_something_that_it_has_read_changes(checkout, case):
    top, inside, name, text = CHANGES[case]
    checkout.flow("b", top, inside)
    if case == "library's config":
        checkout.write(LIBRARY, READ_BY_LIBRARY)
    if not case.startswith("new"):
        checkout.write(name, text.format("old"))
    first, imported = checkout.load()
    assert imported == "ab"
    assert checkout.load() == (first, "")
    checkout.write(name, text.format("new"))
    changed, imported = checkout.load()
    assert b"echo new" in changed[1].workflow.content()
    assert changed == checkout.load(skips=False)[0]
    if case.startswith(("module", "excluded module")):
        assert imported == "b"


def test_an_edit_a_variable_and_a_link_are_noticed(checkout, monkeypatch):
    checkout.flow("b", "from local import value")
    for name in ("one", "two"):
        checkout.write(f"local_{name}.py", f"value = {name!r}")
    (link := checkout.root / "local.py").symlink_to("local_one.py")
    assert [checkout.imported(), checkout.imported()] == ["ab", ""]
    checkout.flow("a", "value = 'b'")
    assert [checkout.imported(), checkout.imported()] == ["a", ""]
    monkeypatch.setenv("STAGE", "live")
    assert [checkout.imported(), checkout.imported()] == ["ab", ""]
    link.unlink()
    link.symlink_to("local_two.py")
    assert checkout.imported() == "ab"


@pytest.mark.parametrize(
    "top",
    [
        "started = time.time()",
        "open('../outside.txt').close()",
        "os.listdir('.')",
        "os.path.exists('local/flag')",
        "import sqlite3; sqlite3.connect('../p/grampus.yaml').close()",
        "pathlib.Path('../state/written').write_text('1')",
        "os.environ['STAGE'] = 'set'",
        "with at_publish(): pass",
        "import company_library",
        "import ctypes; ctypes.CDLL(None).getppid()",
    ],
)
def test_a_file_with_other_effects_is_always_imported(checkout, monkeypatch, top):
    checkout.write("../outside.txt", "")
    checkout.write("../elsewhere/company_library.py", "")
    checkout.flow("b", f"{top}\nvalue = 1")
    for expected in ("ab", "b"):
        monkeypatch.setenv("STAGE", "unset")
        assert checkout.imported() == expected


def test_a_folder_that_becomes_a_package_renames_its_modules(checkout):
    (checkout.root / "flows").mkdir()
    (checkout.root / "a.py").rename(checkout.root / "flows/a.py")
    assert [checkout.imported(), checkout.imported()] == ["a", ""]
    checkout.write("flows/__init__.py", "")
    assert checkout.imported() == "flows.a"


def test_what_a_library_keeps_from_outside_is_not_taken_for_a_constant(checkout):
    checkout.write(LIBRARY, "import functools, time\nnow = functools.cache(lambda: time.time())")
    checkout.flow("b", "from company_library import now\nnow()\nvalue = 1")
    checkout.flow("c", "from company_library import now\nvalue = now()")
    assert [checkout.imported(), checkout.imported()] == ["abc", "bc"]


def test_a_file_that_may_still_be_changing_is_not_remembered(checkout, monkeypatch):
    monkeypatch.setattr(import_cache, "SETTLE_NS", 10**15)
    assert [checkout.imported(), checkout.imported()] == ["a", "a"]


@pytest.mark.parametrize("fault", ["damaged", "open to others", "not a folder"])
def test_a_cache_that_cannot_be_used_is_ignored(checkout, fault):
    checkout.load()
    (file,) = (checkout.root.parent / "state/imports").iterdir()
    if fault == "damaged":
        file.write_bytes(file.read_bytes()[:-9])
    elif fault == "open to others":
        file.chmod(0o666)
    else:
        file.unlink()
        file.parent.rmdir()
        file.parent.touch()
    assert checkout.imported() == "a"


def test_a_new_file_beside_the_requirements_is_noticed(checkout):
    checkout.write("env/pyproject.toml", '[project]\nname = "e"\ndependencies = ["six"]')
    checkout.flow("b", "value = 1")
    text = (checkout.root / "b.py").read_text()
    checkout.write("b.py", text.replace("@workflow", "@workflow(requires='env/pyproject.toml')"))
    checkout.load()
    checkout.write("env/uv.toml", "#")
    assert checkout.load()[0] == checkout.load(skips=False)[0]
