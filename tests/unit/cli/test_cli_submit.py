"""What `grampus submit` sends, and the workflow that its flags become."""

import json
import subprocess
import sys
from contextlib import nullcontext

import pytest

from grampus.cli.main import main
from grampus.cli.submit import definition, follow, sent_files
from grampus.domain.templates.template import render
from grampus.errors import InvalidInput, UsageError


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def job(command, each=(), env=(), secrets=(), **options):
    task = definition.job_task(command, each, env, secrets, options)
    return definition.load_job("job", task, sent_files.SentFiles(None), None).workflow.tasks[0]


def test_ignored_hidden_and_linked_files_stay_here(tmp_path):
    folder = tmp_path / "project"
    write(tmp_path, {".git/HEAD": "", ".gitignore": "*.log\n", "big/x": ""})
    names = "train.py a.log .env lib/m.py lib/m.pyc lib/keep.log out/w.pt out/cfg.json notes.md"
    write(folder, dict.fromkeys([*names.split(), "env/pyvenv.cfg", "conda/conda-meta/x"], ""))
    write(folder, {".gitignore": "\ufeffout/\r\n", "lib/.gitignore": "!keep.log"})
    write(folder, {".grampusignore": "*.md"})
    (folder / "data").symlink_to(tmp_path / "big")
    sent = sent_files.select(folder, [], [])
    assert sorted(sent.sizes) == ["lib/keep.log", "lib/m.py", "train.py"]
    remarks = list(sent.remarks(["python", "./train.py", "lib", "--config=out/cfg.json"]))
    assert remarks.pop(0).startswith("git cannot read")
    assert remarks[0].endswith("not sent: data")
    assert remarks[1].endswith("only with --include: .env")
    assert "--secret" in remarks.pop(2)
    assert "names out/cfg.json, which" in remarks[2]
    assert list(sent.remarks(["python", str(folder / "lib/m.py")]))[-1].endswith("write lib/m.py")
    sent = sent_files.select(folder, ["out/*.json"], ["./lib"])
    assert sorted(sent.sizes) == ["out/cfg.json", "train.py"]
    with pytest.raises(UsageError, match="matches no file"):
        sent_files.select(folder, ["typo"], [])


@pytest.mark.parametrize(
    ("command", "exclude", "files", "refusal"),
    [
        (["cat", "--in=data/a.csv"], [], [], "the command names data/a.csv"),
        (["sh", "-c", "cat data/*.csv | wc"], [], [], "the command names data/a.csv"),
        (["python", "read.py"], [], [], "read.py:1 names data/a.csv"),
        (["python", "read.py"], ["data"], [], ""),
        (["touch", "data/a.csv"], [], ["data/*"], ""),
        (["python", "train.py", "data", "data/b.csv"], [], [], ""),
        (["sh", "-c", "cd sub && cat data/a.csv"], [], [], ""),
    ],
)
def test_a_job_that_names_an_unsent_file_is_refused(tmp_path, command, exclude, files, refusal):
    write(tmp_path, {".gitignore": "data/", "data/a.csv": "", "train.py": "", "sub/x": ""})
    write(tmp_path, {"read.py": "open('data/a.csv')"})
    task = definition.job_task(command, [], [], [], {"files": files or None})
    sent = sent_files.select(tmp_path, [], exclude)
    with pytest.raises(UsageError, match=refusal) if refusal else nullcontext():
        sent.refuse_unsent(command, definition.load_job("job", task, sent, None).workflow)


def test_a_folder_that_its_repository_ignores_is_sent(tmp_path):
    write(tmp_path, {".git/HEAD": "", ".gitignore": "*", "scratch/a.py": ""})
    assert list(sent_files.select(tmp_path / "scratch", [], []).sizes) == ["a.py"]


def test_a_large_folder_names_what_is_largest(tmp_path):
    write(tmp_path, {"train.py": "x", "data/a": "", "data/b": ""})
    with (tmp_path / "data/a").open("wb") as file:
        file.truncate(320 << 20)
    with pytest.raises(UsageError, match=r"(?s)20.0 MiB  data/ \(2 files\).*--exclude data/"):
        sent_files.select(tmp_path, [], [])


def test_arguments_reach_the_command_as_they_were_typed():
    words = ["", "a b", "it's", "$HOME ${lr}", "{{ run.id }}", "{{{%#", "{other}", "a\nb", "ü😀*"]
    show = [sys.executable, "-c", "import json, sys; print(json.dumps(sys.argv[1:]))"]
    command = [*show, *words, "--lr={lr}", "{{items}}", "{checkpoints}/x"]
    task = job(command, ["lr=1e-3,0.5", "items=a b,007"], ["E={{ {lr}", "P={{ a }}"])
    assert task.checkpoints
    assert [each["lr"] for each in task.map] == ["1e-3", "1e-3", 0.5, 0.5]
    scope = {"item": task.map[0]}
    script = render(task.action.command, scope, quote=True)
    said = subprocess.check_output(["/bin/sh", "-c", script], env={"GRAMPUS_CHECKPOINTS": "/c d"})
    assert json.loads(said) == [*words, "--lr=1e-3", "{a b}", "/c d/x"]
    variables = {name: render(text, scope, quote=False) for name, text in task.env.items()}
    assert variables == {"E": "{{ 1e-3", "P": "{{ a }}"}


@pytest.mark.parametrize(
    ("arguments", "wanted"),
    [
        ({"command": ["python a.py && b"]}, "sh -c"),
        ({"command": ["A=1", "x"]}, "--env"),
        ({"each": ["lr=1,2"]}, "{lr} in the command"),
        ({"each": ["lr=1,"]}, "a name and its values"),
        ({"secrets": ["TOKEN"]}, "VARIABLE=NAME"),
        ({"resources": {"gpu": 1.5}}, "--gpu"),
        ({"resources": {"max_memory": "lots"}}, "--max-memory"),
        ({"command": ["x", "{s}"], "each": ["s=1"], "files": ["m{s}"]}, "--files: write *"),
        ({"command": ["x", "{s}"], "each": ["s=1"], "cwd": "/a/{s}"}, "not in --cwd"),
        ({"files": ["{checkpoints}/a"]}, "not in --files"),
        ({"mounts": ["/data"]}, "--mount"),
    ],
)
def test_bad_flags_are_refused_by_their_names(arguments, wanted):
    with pytest.raises((UsageError, InvalidInput)) as raised:
        job(**{"command": ["true"], **arguments})
    assert wanted in str(raised.value)


@pytest.mark.parametrize("arguments", [["--gpus", "1", "true"], [], ["--each", "x", "true"]])
def test_its_own_errors_exit_with_125(arguments, capsys):
    with pytest.raises(SystemExit) as raised:
        main(["submit", *arguments])
    assert raised.value.code == 125
    assert "error:" in capsys.readouterr().err


@pytest.mark.parametrize("flag", ["timeout", "stall", "grace", "lease", "preemptible"])
def test_a_duration_without_a_unit_is_in_seconds(flag):
    assert job(["true"], **{flag: "120"}) == job(["true"], **{flag: "2m"})


def test_only_the_advice_of_grampus_gets_the_names_of_flags():
    assert follow.name_flags("x: raise resources.max_memory") == "x: raise --max-memory"
    assert follow.name_flags("bad max_memory") == "bad max_memory"


def test_a_script_for_slurm_gets_advice(tmp_path, monkeypatch):
    write(tmp_path, {"job.sh": "#!/bin/bash\n#SBATCH --gres=gpu:1\n"})
    monkeypatch.chdir(tmp_path)
    with pytest.raises(UsageError, match=r"-- bash job\.sh"):
        job(["job.sh"])
    [remark] = sent_files.select(tmp_path, [], []).remarks(["bash", "./job.sh"])
    assert "#SBATCH lines of job.sh are ignored" in remark
