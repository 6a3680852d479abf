"""Which files of a project are workflows, and what their bundles contain."""

import os
import subprocess

import pytest

from grampus import workflow
from grampus.errors import InvalidInput, UsageError
from grampus.sdk.deploying.reading import check_gone, load_project, open_project
from grampus.sdk.loading.load import load, load_workflow
from grampus.sdk.loading.missing_code import files_of
from tests.support.differential.running import imported

PROJECT = "project: shop\nformat: 3\nworkflows: [.]\n"


def python(name, imports="", body="return 1"):
    head = f"from grampus import task, workflow\n{imports}\n@task\ndef one():\n    {body}\n"
    return f"{head}@workflow\ndef {name}():\n    one()\n"


def yaml(name, task="shell: x", more=""):
    return f"workflow: {name}\n{more}\ntasks:\n  a: {{{task}}}\n"


@pytest.fixture
def write(tmp_path):
    def write(files):
        for name, text in {"grampus.yaml": PROJECT, **files}.items():
            (path := tmp_path / "shop" / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return tmp_path / "shop"

    return write


def bundles(root):
    return {x.workflow.name: files_of(x.bundle) for x in load_project(open_project(root))}


def test_only_workflows_are_found_in_a_real_repository(write):
    strangers = [".venv/lib", "node_modules/x", "tests", "env/lib", "build/lib", "other", "drafts"]
    root = write(
        {
            "grampus.yaml": PROJECT + "exclude: drafts/\n",
            **{f"{folder}/copy.py": python("orders") for folder in strangers},
            "env/pyvenv.cfg": "",
            "other/grampus.yaml": "project: other\n",
            "flows/test_orders.py": python("orders"),
            "docker-compose.yaml": "services:\n  db: {image: postgres}\n",
            "ci/base.yml": "workflow:\n  rules:\n    - when: always\n",
            "dbt/models/schema.yml": "version: 2\nmodels:\n  - name: workflow\n",
            "setup.py": "raise SystemExit('workflow')",
            "flows/a/orders.py": python("orders"),
            "flows/b/c/leads.yml": yaml("leads"),
            "services/web.yaml": "service: web\nshell: serve\n",
        }
    )
    found = open_project(root).declaring_files()
    assert sorted(path.name for path in found) == ["leads.yml", "orders.py", "web.yaml"]


def test_a_link_out_of_the_root_is_refused(write):
    root = write({"a.yaml": yaml("a"), "../outside/secret.py": ""})
    (root / "link.py").symlink_to("../outside/secret.py")
    with pytest.raises(InvalidInput, match="outside of the project"):
        bundles(root)


@pytest.mark.parametrize(
    ("files", "error"),
    [
        ({}, "no file of this project declares"),
        ({"a.yaml": yaml("a"), "b/a.yaml": yaml("a")}, "`a` is declared in .*a.yaml too"),
        ({"a.yaml": yaml("a"), "b/b.py": python("b") + "("}, "b.py:9: SyntaxError"),
        ({"grampus.yaml": ""}, "project: NAME"),
        ({"grampus.yaml": "project: a\npool: {}"}, ":2: pool: unknown field.*pools"),
        ({"grampus.yaml": "project: a\npools: {db: many}"}, "pools.db: has to be the number"),
        ({"grampus.yaml": "project: a\nalerts: [{on: late}]"}, "either `to` or `run`"),
        ({"grampus.yaml": PROJECT.replace(".", "flws"), "a.yaml": yaml("a")}, "does not exist"),
    ],
)
def test_errors_name_their_cause(write, files, error):
    with pytest.raises(InvalidInput, match=error):
        bundles(write(files))


def test_a_requirements_file_is_found_at_the_root(write):
    text = yaml("a", "shell: x, requires: requirements.txt")
    root = write({"flows/a.yaml": text, "requirements.txt": "httpx\n"})
    assert load_project(open_project(root))[0].workflow.tasks[0].requires == ("httpx",)


def test_a_part_of_a_project_is_not_deployed(write):
    with pytest.raises(UsageError, match="only a part"):
        open_project(write({"flows/a.yaml": yaml("a")}) / "flows", "shop")


@pytest.mark.parametrize("name", ["b.yaml", "moved.yaml"])
def test_a_skipped_file_prevents_pruning(write, name):
    files = {name: "" if name == "b.yaml" else yaml("b").replace("workflow", "name")}
    project = open_project(write({"a.yaml": yaml("a"), **files}))
    loaded = load_project(project)
    check_gone(project, loaded, [])
    with pytest.raises(InvalidInput, match=r"skipped|no line `workflow"):
        check_gone(project, loaded, [("b", "b.yaml")])


def git(root, *arguments):
    subprocess.run(["git", *arguments], cwd=root, check=True, capture_output=True)


@pytest.mark.parametrize("is_sparse", [False, True])
def test_a_project_is_not_deployed_without_files_that_the_checkout_lacks(write, is_sparse):
    root = write({"other.yaml": yaml("other", "shell: dbt build")})
    if is_sparse:
        write({"dbt/a.sql": ""})
        git(root, "init")
        git(root, "add", ".")
        git(root, "update-index", "--skip-worktree", "dbt/a.sql")
        (root / "dbt/a.sql").unlink()
    else:  # As in an archive of the repository, or where git is not installed.
        write({".gitmodules": '[submodule "dbt"]\n\tpath = dbt\n'})
        (root / "dbt").mkdir()
    with pytest.raises(InvalidInput, match="this checkout lacks dbt"):
        bundles(root)


def test_what_a_submodule_ignores_is_not_packed(write):
    root = write(
        {
            "a.yaml": yaml("a", "shell: x, cwd: dbt"), ".gitmodules": "path = dbt\n",
            "dbt/a.sql": "", "dbt/.gitignore": "key.json", "dbt/key.json": "",
        }
    )  # fmt: skip
    git(root, "init")
    git(root / "dbt", "init")
    assert {"dbt/a.sql", "dbt/key.json"} & {*bundles(root)["a"]} == {"dbt/a.sql"}


def test_a_pointer_of_git_lfs_is_refused(write):
    pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 9\n"
    with pytest.raises(InvalidInput, match=r"model\.bin is only a Git LFS pointer"):
        bundles(write({"a.yaml": yaml("a", "shell: score model.bin"), "model.bin": pointer}))


FACTORY = """from grampus import task, workflow
@task
def one():
    return 1
def make(name):
    @workflow(name=name)
    def flow():
        one()
    return flow
"""


@pytest.mark.parametrize(
    "use",
    [
        "for name in 'ab':\n    flow = make(name)",
        "flows = {name: make(name) for name in 'ab'}",
        "make('a')\nb = make('b')",
        "for name in 'ab':\n    globals()[name] = make(name)",
        "def both():\n    return list(map(make, 'ab'))\nboth()",
    ],
)
@pytest.mark.parametrize(
    "head",
    [
        FACTORY,
        "from shared.factory import make",
        "from shared import make",
        "from shared.wrapper import daily as make",
    ],
    ids=["own", "module", "package", "wrapper"],
)
def test_every_generated_workflow_is_deployed(write, head, use):
    root = write(
        {
            "grampus.yaml": PROJECT.replace(".", "flows"),
            "shared/__init__.py": "from .factory import make",
            "shared/factory.py": FACTORY,
            "shared/wrapper.py": "from . import factory\ndef daily(n):\n    return factory.make(n)",
            "flows/many.py": f"{head}\n{use}\n",
            "flows/script.py": "import shared\nif __name__ == '__main__': shared.make('c')",
        }
    )
    assert sorted(bundles(root)) == ["a", "b"]


def test_a_generated_workflow_belongs_to_the_file_that_creates_it(write):
    root = write({"x.py": f"{FACTORY}a = make('a')", "y.py": "from x import a, make\nmake('b')"})
    found = load_project(open_project(root))
    assert [(each.workflow.name, each.source.name) for each in found] == [
        ("a", "x.py"),
        ("b", "y.py"),
    ]


def test_a_workflow_that_another_one_hides_is_refused(write):
    with pytest.raises(InvalidInput, match="`a` is declared twice"):
        bundles(write({"a.py": python("a") * 2}))


def test_outside_a_project_a_file_publishes_no_more_than_before_and_says_so(tmp_path):
    (file := tmp_path / "many.py").write_text(f"{FACTORY}for n in 'abb':\n    flow = make(n)\n")
    (found,) = load(file)
    assert found.workflow.name == "b"
    first, second = map(str, found.notes)
    assert "many.py:11: `a` is not applied" in first
    assert "has the same name" in second


@pytest.mark.parametrize("here", [".", "..", "flows"])
def test_the_working_directory_changes_only_the_paths_in_messages(write, monkeypatch, here):
    use = "import glob\nfor path in glob.glob('config/*'):\n    make(path[-2:])\nmake('all')\n"
    root = write({"flows/many.py": FACTORY + use, "config/eu": ""})
    monkeypatch.chdir(root / here)
    assert sorted(bundles(root)) == ["all", "eu"]
    write({"flows/many.py": FACTORY + use + "1 / 0"})
    with pytest.raises(InvalidInput) as caught:
        bundles(root)
    assert caught.value.problems[0].file == os.path.relpath(root / "flows/many.py", root / here)
    assert os.path.samefile(".", root / here)


@pytest.mark.parametrize("up", ["parents[1]", "resolve().parent.parent"])
def test_a_path_above_a_single_file_is_refused(tmp_path, up):
    file = tmp_path / "a.py"
    file.write_text(python("a", "from pathlib import Path", "Path(__file__).parent"))
    assert not load(file)[0].notes
    file.write_text(python("a", "from pathlib import Path", f"Path(__file__).{up}"))
    with pytest.raises(InvalidInput, match=r"`__file__` \(a.py:5\) that leads outside"):
        load(file)


@pytest.mark.parametrize(
    ("lines", "step"),
    [
        ("format: 1", r"format: 1 is no longer supported: .* under `exclude`"),
        ("format: 2\nworkflows: [.]", r"format: 2 is .*: remove it.*@latest.*--dry-run"),
        ("format: 4\nworkflows: [.]", "not a known format"),
    ],
)
def test_another_format_is_refused_with_its_upgrade_step(write, lines, step):
    root = write({"grampus.yaml": f"project: shop\n{lines}", "program.py": python("a")})
    with imported(root / "program.py") as module:
        for use in (
            lambda: bundles(root),
            lambda: load(root),
            lambda: load(root / "program.py"),
            lambda: load_workflow(module.a),
            module.a.local,
        ):
            with pytest.raises(InvalidInput, match=step):
                use()


def test_a_project_needs_workflows(write):
    with pytest.raises(InvalidInput, match=r"workflows: is missing: add .* under `exclude`"):
        load(write({"grampus.yaml": "project: shop", "a.yaml": yaml("a")}))


def test_format_3_changes_nothing(write):
    found = []
    for line in ("", "format: 3"):
        files = {"grampus.yaml": f"project: shop\nworkflows: [.]\n{line}", "a.py": python("a")}
        (loaded,) = load(root := write(files))
        found.append(loaded.workflow.tasks[0].action)
        assert len(bundles(root)) == 1
        with imported(root / "a.py") as module:
            module.a.local()
    assert found[0] == found[1]


@pytest.mark.parametrize(
    "files",
    [
        {"grampus.yaml": PROJECT + "checks: 2", "a.yaml": yaml("a")},
        {"a.yaml": yaml("a", more="data_rules: 3")},
    ],
)
def test_fields_that_had_no_effect_are_unknown(write, files):
    with pytest.raises(InvalidInput, match="unknown field"):
        load(write(files))


def test_only_a_task_can_import_a_workflow_with_data_rules(monkeypatch):
    with pytest.raises(TypeError, match="`data_rules`: leave it out"):
        workflow(data_rules=3)
    monkeypatch.setenv("GRAMPUS_TASK", "a")
    assert workflow(name="published", data_rules=3)(lambda: None).name == "published"


def test_a_name_does_not_make_a_folder_a_project(tmp_path):
    with pytest.raises(UsageError, match="`grampus init --name shop`"):
        open_project(tmp_path, "shop")


@pytest.mark.parametrize("project", [None, "project: shop\npools: {db: 1}"])
def test_only_workflows_beside_dags_must_be_listed(write, project):
    dag = "from airflow import DAG\ndag = DAG('workflow')"
    root = write({"grampus.yaml": project or "", "airflow.yaml": "airflow: 3", "dags/d.py": dag})
    if project is None:
        (root / "grampus.yaml").unlink()
    assert bundles(root) == {}
    (root / "a.yaml").write_text(yaml("a"))
    with pytest.raises(
        InvalidInput, match=r"a\.yaml: declares a workflow .*`workflows: "
    ) as caught:
        bundles(root)
    assert ("`project: shop`" in str(caught.value)) == (project is None)
    assert list(bundles(write({}))) == ["a"]
