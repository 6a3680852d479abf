"""Files with requirements: pip's, conda's and pyproject.toml. No line is dropped or guessed."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.errors import InvalidInput
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.loading.load import load, to_yaml
from grampus.sdk.tracing.requirement_files import read_requirements

PROJECT = """
[project]
name = "Loads"
dependencies = ["six", "duckdb>=1"]
[project.optional-dependencies]
ml = ["scikit-learn"]
All_Of_It = ["loads[ml]", "rich"]
[dependency-groups]
test = ["pytest"]
dev = [{include-group = "test"}, "ruff"]
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def loaded(requires: str, files: dict[str, str] | None = None):
    for name, text in (files or {}).items():
        Path(name).write_text(text)
    Path("w.yaml").write_text(f"workflow: w\nrequires: {requires}\ntasks: {{a: {{shell: date}}}}\n")
    return load(Path("w.yaml"))[0]


def lines(requires: str, files: dict[str, str] | None = None) -> tuple[str, ...]:
    return loaded(requires, files).workflow.tasks[0].requires


def refusal(requires: str, files: dict[str, str] | None = None) -> str:
    with pytest.raises(InvalidInput) as raised:
        loaded(requires, files)
    return str(raised.value)


def conda(*dependencies: str, head: str = "") -> dict[str, str]:
    return {"conda.yaml": head + "dependencies:\n" + "".join(f"- {d}\n" for d in dependencies)}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be"])
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("requirements.txt", "six \\\n  ==1.16\n"),
        ("conda.yaml", "dependencies:\n- six==1.16\n"),
        ("pyproject.toml", '[project]\ndependencies = [\n"six==1.16"]\n'),
    ],
)
def test_files_as_windows_saves_them(name: str, text: str, encoding: str) -> None:
    Path(name).write_bytes(text.replace("\n", "\r\n").encode(encoding))
    assert lines(name) == read_requirements(Path(name)) == ("six==1.16",)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("# a folder such as C:\\\nsix\n", "six"),
        ("six \\", "six"),
        ("six @ https://h/long/\\\nsix.zip", "six @ https://h/long/six.zip"),
        ("six\\\n# a comment", "six"),
        ("-rmore.txt", "rich"),
        ("--requirement=more.txt", "rich"),
        ("--constraint more", "--constraint rich"),
        ("--index-url https://h/simple?x=1", "--index-url https://h/simple?x=1"),
        ("-ihttps://h/simple", "--index-url https://h/simple"),
        ("git+https://h/b.git@v1#egg=B", "b @ git+https://h/b.git@v1"),
        ("-e git+ssh://git@h/b#egg=b[x]&subdirectory=p", "b[x] @ git+ssh://git@h/b#subdirectory=p"),
        ("https://h/a_b-1-py3-none-any.whl", "a-b @ https://h/a_b-1-py3-none-any.whl"),
        ("https://h/b.zip#egg=b; os_name=='posix'", 'b @ https://h/b.zip ; os_name=="posix"'),
    ],
)
def test_lines_that_pip_reads(text: str, expected: str) -> None:
    assert lines("r.txt", {"r.txt": text, "more.txt": "rich", "more": "rich"}) == (expected,)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("git+https://h/t.git@v1", "write NAME @ git+https://h/t.git@v1"),
        ("-e git+https://h/t.git", "write NAME @ git+https://h/t.git"),
        ("git+https://me:secret@h/t.git", "readable for all"),
        ("-r https://h/r.txt", "download the file"),
        ("base.txt", "write -r base.txt"),
        ("-r r.txt\n" * 50, "includes too many files"),
    ],
)
def test_lines_that_are_refused(text: str, error: str) -> None:
    said = refusal("r.txt", {"r.txt": text})
    assert error in said
    assert "secret" not in said


def test_options_keep_their_order_and_then_need_a_worker_that_keeps_it() -> None:
    own = ["--extra-index-url https://z/", "--extra-index-url https://a/"]
    formats = ["--only-binary :all:", "--no-binary psycopg2"]
    for options in (own, formats):
        workflow = loaded(str(["tool", *options])).workflow
        assert workflow.tasks[0].requires == (*options, "tool")
        assert needed_for_task(workflow.tasks[0]) == 8
        Path("again.yaml").write_text(to_yaml(workflow))
        assert load(Path("again.yaml"))[0].workflow == workflow
    assert needed_for_task(loaded(str([*own[::-1], "tool"])).workflow.tasks[0]) < 8
    # pip forgets the extra indexes before `--index-url`.
    assert lines(str([own[0], "-i https://b/"])) == ("--index-url https://b/", own[0])


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ("numpy=1.26", "numpy==1.26.*"),
        ("numpy = 1.26", "numpy==1.26.*"),
        ("numpy=1.26.*", "numpy==1.26.*"),
        ("numpy==1.26", "numpy==1.26"),
        ("numpy 1.26", "numpy==1.26"),
        ("pandas 2.2.*", "pandas==2.2.*"),
        ("pandas 2.2*", "pandas==2.2.*"),
        ("numpy=1.26.4=py311h64a7726_0", "numpy==1.26.4"),
        ("numpy 1.26.* py311*", "numpy==1.26.*"),
        ("numpy >= 1.20, <2", "numpy<2,>=1.20"),
        ("numpy>=1.20.*", "numpy>=1.20"),
        ("numpy!=1.25.*", "numpy!=1.25.*"),
        ("numpy[version='>=1.20']", "numpy>=1.20"),
        ("conda-forge/linux-64::numpy *", "numpy"),
        ("pytorch::pytorch=2.5", "torch==2.5.*"),
        ("setuptools<70", "setuptools<70"),
    ],
)
def test_conda_versions_keep_their_meaning(spec: str, expected: str) -> None:
    assert lines("conda.yaml", conda("python=3.11", "pip", spec)) == (expected,)


def test_what_conda_means_differently_gets_a_note() -> None:
    files = conda("python=3.9", "pytorch=2=cpu_0", "pip: [-r r.txt]")
    found = loaded("conda.yaml", files | {"r.txt": "six"})
    assert found.workflow.tasks[0].requires == ("six", "torch==2")
    said = " ".join(map(str, found.notes))
    for text in ("python=3.9 is left out", "installed as torch", "cpu_0"):
        assert text in said


@pytest.mark.parametrize(
    ("files", "error"),
    [
        (conda("numpy", head="variables: {A: b}\n"), "`variables` would not be set"),
        (conda("cudatoolkit=11.8"), "is not a Python package"),
        (conda("numpy=1.25|1.26"), "a version that pip cannot express"),
        (conda("ours::tool"), "the channel ours is not used"),
        (conda("tool", head="channels: [https://h/ours]\n"), "the channel https://h/ours is not"),
        (conda("sel(linux): numpy"), "dependency 1 is neither"),
        (conda("pip: six"), "dependency 1 is neither"),
        (conda("pip: [six=1]"), "write it as in six==1"),
    ],
)
def test_what_conda_alone_can_install_is_refused(files: dict[str, str], error: str) -> None:
    assert error in refusal("conda.yaml", files)


@pytest.mark.parametrize(
    ("requires", "expected"),
    [
        ("pyproject.toml", "duckdb>=1 six"),
        ("./pyproject.toml[ml]", "duckdb>=1 scikit-learn six"),
        ("pyproject.toml[all-of-it, ml]", "duckdb>=1 rich scikit-learn six"),
        ("pyproject.toml:dev", "pytest ruff"),
        ("[pyproject.toml, --group test]", "duckdb>=1 pytest six"),
    ],
)
def test_a_project_with_extras_and_groups(requires: str, expected: str) -> None:
    assert lines(requires, {"pyproject.toml": PROJECT}) == tuple(expected.split())


def test_the_indexes_and_dynamic_dependencies_of_a_project() -> None:
    text = """
    project = {name = "p", dynamic = ["dependencies"]}
    tool.setuptools.dynamic.dependencies = {file = ["r.in"]}
    tool.uv.index = [{url = "https://z/"}, {url = "https://x/", explicit = true}]
    """
    found = lines("pyproject.toml", {"pyproject.toml": text, "r.in": "six"})
    assert found == ("--extra-index-url https://z/", "six")


@pytest.mark.parametrize(
    ("requires", "text", "error"),
    [
        ("pyproject.toml[dev]", PROJECT, "no extra 'dev': you can name pyproject.toml[ml], "),
        ("pyproject.toml:ml", PROJECT, "no dependency group 'ml'"),
        (
            "pyproject.toml",
            PROJECT + "[tool.uv.sources]\nsix = {path = 'x'}",
            "no file or folder x",
        ),
        ("pyproject.toml", "[tool.poetry.dependencies]\nsix = '^1'", "poetry export"),
        ("pyproject.toml", "[project]\ndynamic = ['dependencies']", "only its build can tell"),
        ("pyproject.toml", "[project]\ndependencies = 'six'", "has to be a list"),
        ("pyproject.toml", "[tool.ruff]", "has no table [project]"),
        ("pyproject.toml", "[project", "is not valid TOML"),
    ],
)
def test_projects_that_are_refused(requires: str, text: str, error: str) -> None:
    assert error in refusal(requires, {"pyproject.toml": text})


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("uv.lock", "needs its pyproject.toml"),
        ("poetry.lock", "poetry export"),
        ("Pipfile", "pipenv requirements"),
        ("Pipfile.lock", "pipenv requirements"),
        ("setup.py", "uv pip compile setup.py"),
        ("setup.cfg", "uv pip compile setup.cfg"),
        ("pylock.toml", "list its packages"),
    ],
)
def test_files_of_other_tools_are_never_taken_for_packages(name: str, advice: str) -> None:
    assert f"there is no file {name}" in refusal(name)
    assert advice in refusal(name, {name: "six"})


def test_which_names_are_files() -> None:
    for name in ("requirements.in", "requirements", "prod.reqs", "my list.txt", "LIST.TXT"):
        assert lines(name, {name: "six"}) == ("six",)
    found = lines("[discord.py, ruamel.yaml, dbt]", {"dbt": "#!/bin/sh"})
    assert found == ("dbt", "discord-py", "ruamel-yaml")


@pytest.mark.parametrize(
    ("settings", "uv_toml", "expected"),
    [
        ('[tool.uv.pip]\nindex-url = "https://z/"', "", ["--index-url https://z/"]),
        ("", '[[index]]\nurl = "https://z/"\ndefault = true', ["--index-url https://z/"]),
        (
            '[tool.uv]\nno-build = true\nno-binary-package = ["six"]',
            "",
            ["--only-binary :all:", "--no-binary six"],
        ),
    ],
)
def test_all_places_for_the_settings_of_uv(settings: str, uv_toml: str, expected: list) -> None:
    files = {"pyproject.toml": PROJECT + settings, "uv.toml": uv_toml}
    assert lines("pyproject.toml", files)[0].startswith("./pyproject.toml#sha256=")
    # A model has no bundle, so it gets a list.
    assert read_requirements(Path("pyproject.toml")) == (*expected, "duckdb>=1", "six")


def test_settings_of_uv_that_workers_lack_are_named() -> None:
    Path("pyproject.toml").write_text(PROJECT + '[tool.uv]\nexclude-newer = "2025-01-01"')
    notes = []
    read_requirements(Path("pyproject.toml"), notes=notes)
    assert "exclude-newer" in str(notes)
    flat = PROJECT + '[[tool.uv.index]]\nurl = "https://z/"\nformat = "flat"'
    Path("pyproject.toml").write_text(flat)
    with pytest.raises(InvalidInput, match="flat index"):
        read_requirements(Path("pyproject.toml"))


def test_extras_that_setuptools_reads_from_files() -> None:
    text = """
    project = {name = "p", dependencies = ["six"], dynamic = ["optional-dependencies"]}
    tool.setuptools.dynamic.optional-dependencies.ml = {file = "ml.txt"}
    """
    assert lines("pyproject.toml[ml]", {"pyproject.toml": text, "ml.txt": "rich"}) == (
        "rich",
        "six",
    )


def test_native_packages_of_conda_are_not_looked_up_on_pypi() -> None:
    runtime = ("zstd=1.5.7", "libmpdec=4.0.0", "libcxx", "vc=14.3", "vc14_runtime", "ucrt")
    assert lines("conda.yaml", conda(*runtime, "six")) == ("six",)
    assert "not a Python package" in refusal("conda.yaml", conda("tesseract"))
