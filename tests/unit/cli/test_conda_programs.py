"""A program from conda doesn't become its namesake on PyPI."""

from pathlib import Path

import pytest
from typer.testing import CliRunner

from grampus.cli.app import app
from grampus.errors import InvalidInput

WORKFLOWS = {
    "w.yaml": "workflow: w\nrequires: env.yml\ntasks: {a: {shell: date}}",
    "w.py": "import grampus\n@grampus.workflow(requires='env.yml')\ndef w(): grampus.shell('date')",
}
WITH_PROGRAMS = [
    "channels: [conda-forge, bioconda]\ndependencies: [python=3.12, bwa, proj, pip: [six]]",
    "channels: https://conda.anaconda.org/bioconda/label/main\ndependencies: [bwa=0.7, proj]",
    "channels: [nvidia]\ndependencies: [bwa, conda-forge::proj]",
    "channels: [conda-forge]\ndependencies: [numpy, bwa, proj]",
    "dependencies: [bioconda/linux-64::bwa, proj]",
]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def grampus(*arguments):
    result = CliRunner().invoke(app, arguments, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def validate(environment, file="w.yaml"):
    Path("env.yml").write_text(environment)
    Path(file).write_text(WORKFLOWS[file])
    return grampus("workflow", "validate", file)


@pytest.mark.parametrize("environment", WITH_PROGRAMS)
@pytest.mark.parametrize("file", WORKFLOWS)
def test_packages_beside_programs_have_to_be_under_pip(environment, file):
    with pytest.raises(InvalidInput, match=r"bwa, proj\. List Python packages under `pip:`"):
        validate(environment, file)
    assert "env.yml" not in validate("channels: [bioconda]\ndependencies: [pip, pip: [pysam]]")


def test_well_known_packages_need_no_pip():
    grampus("init")
    environment = "channels: [bioconda]\ndependencies: [numpy=2, typing_extensions, pip: [pysam]]"
    assert "env.yml" not in validate(environment)
