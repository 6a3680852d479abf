"""Tests the command line without a server: help, wrong usage, settings."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
import typer

from grampus.cli.app import app
from grampus.cli.names import COMMAND_SECTIONS, OPTION_SECTIONS, SUGGESTIONS
from tests.support.cli_caller import Run, caller


@pytest.fixture
def grampus(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Run:
    return caller(tmp_path, monkeypatch, capsys)


@pytest.fixture
def nowhere() -> str:
    """Returns a URL at which no server answers."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{free.getsockname()[1]}"


#: Modules that take long to import and that no help text needs.
HEAVY = {
    *("apsw", "asyncio", "cryptography", "fastapi", "httpx", "jinja2", "pydantic", "sqlalchemy"),
    *("grampus.sdk", "uvicorn", "yaml"),
}


def test_help_loads_little_and_needs_no_server() -> None:
    program = """if True:
        import atexit, sys
        from grampus.cli.main import main
        atexit.register(lambda: print(*sys.modules, file=sys.stderr))
        main(["--help"])
    """
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "run start orders --wait" in done.stdout
    assert "grampus.cli.app" in done.stderr.split()
    assert HEAVY.isdisjoint(done.stderr.split())


def test_asking_a_server_loads_no_more_than_that_needs(nowhere: str) -> None:
    program = """if True:
        import atexit, sys
        from grampus.cli.main import main
        atexit.register(lambda: print(*sys.modules, file=sys.stderr))
        main(["--server", sys.argv[1], "run", "list"])
    """
    command = [sys.executable, "-c", program, nowhere]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 3, done.stderr
    loaded = set(done.stderr.splitlines()[-1].split())
    assert "grampus.sdk.client" in loaded
    assert loaded.isdisjoint({"grampus.cli.commands.up", "grampus.cli.submit.command"})
    assert loaded.isdisjoint({*HEAVY, "click", "pygments", "rich"} - {"grampus.sdk"})


def test_submit_loads_no_more_than_it_needs(nowhere: str) -> None:
    program = """if True:
        import atexit, sys
        from grampus.cli.main import main
        atexit.register(lambda: print(*sys.modules, file=sys.stderr))
        main(["--server", sys.argv[1], "submit", "--name", "a", "--no-folder", "--", "true"])
    """
    done = subprocess.run([sys.executable, "-c", program, nowhere], capture_output=True, text=True)
    assert done.returncode == 125, done.stderr
    loaded = set(done.stderr.splitlines()[-1].split())
    assert "grampus.sdk.loading.yaml.file" in loaded
    assert not loaded & {*HEAVY, "cloudpickle", "grampus.sdk.declare"} - {"grampus.sdk", "yaml"}


def _commands_of(text: str) -> str:
    return "".join(re.split("\n(?:Commands|Get started):\n", text)[1:])


def _helps(grampus: Run, *nouns: str) -> dict[tuple[str, ...], str]:
    """Returns the help of a command and of all its subcommands."""
    code, out, _ = grampus(*nouns, "--help")
    assert code == 0
    found = {nouns: out}
    for line in _commands_of(out).splitlines():
        # Other lines continue a description, or belong to the epilog.
        if re.match(r"  \S+  ", line):
            found |= _helps(grampus, *nouns, line.split()[0])
    return found


def test_every_help_reads_well_on_a_narrow_terminal(
    grampus: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    helps = _helps(grampus)
    assert len(helps) > 50
    for nouns, out in helps.items():
        assert max(map(len, out.splitlines())) <= 80, nouns
        # No summary is cut off, and no argument is shown with braces, two brackets or a type.
        summaries = _commands_of(out)
        assert "..." not in summaries, nouns
        # `submit` has placeholders such as {lr}.
        plain = re.sub(r"\{\w+\}", "", out) if nouns == ("submit",) else out
        assert not re.search(r"[{}]|\[\[|<(str|list|int)", plain), nouns


def test_the_help_lists_every_command_once(grampus: Run) -> None:
    listed = re.findall(r"^  (\S+)  ", _commands_of(grampus("--help")[1]), re.MULTILINE)
    assert sorted(listed) == sorted(typer.main.get_command(app).commands)


@pytest.mark.parametrize(
    ("alias", "visible"),
    [
        ("note run", "notebook run"),
        ("interpreter list", "kernel list"),
        ("hook remove", "webhook delete"),
        ("run story", "run history"),
        ("run questions", "run approvals"),
        ("service update", "service rollout"),
        ("worker delete", "worker remove"),
        ("cluster delete", "cluster remove"),
        ("alert delete", "alert remove"),
    ],
)
def test_an_alias_is_the_same_command(grampus: Run, alias: str, visible: str) -> None:
    code, out, _ = grampus(*alias.split(), "--help")
    assert code == 0
    assert out.partition("\n\n")[2] == grampus(*visible.split(), "--help")[1].partition("\n\n")[2]


@pytest.mark.parametrize(
    ("typed", "offered"),
    [("no", "notebook"), ("run hi", "history"), ("note sch", "schedule"), ("up --slo", "--slots")],
)
def test_the_shell_gets_completions(
    grampus: Run, monkeypatch: pytest.MonkeyPatch, typed: str, offered: str
) -> None:
    monkeypatch.setenv("_GRAMPUS_COMPLETE", "complete_bash")
    monkeypatch.setenv("COMP_WORDS", f"grampus {typed}")
    monkeypatch.setenv("COMP_CWORD", str(len(typed.split())))
    assert grampus() == (0, f"{offered}\n", "")


def test_help_imports_only_what_it_needs() -> None:
    code = (
        "import sys; sys.argv = ['grampus', '--help']\n"
        "from grampus.cli.main import main\n"
        "try: main()\n"
        "except SystemExit: pass\n"
        "print([m for m in ('httpx', 'rich', 'jinja2', 'asyncio') if m in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], check=True, capture_output=True, text=True)
    assert done.stdout.splitlines()[-1] == "[]"


@pytest.mark.parametrize(
    ("noun", "verbs"),
    [
        ("workflow", "apply list show validate pause resume delete"),
        ("run", "start list show wait cancel logs result delete"),
        ("worker", "list"),
        ("config", "show"),
    ],
)
def test_a_noun_without_a_verb_shows_its_verbs(grampus: Run, noun: str, verbs: str) -> None:
    code, out, err = grampus(noun)
    assert (code, out) == (2, "")
    assert all(f"  {verb} " in err for verb in verbs.split())
    assert grampus(noun, "--help")[0] == 0


@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        (["--frobnicate"], "no such option"),
        (["backfill", "start", "w", "--start", "1", "--end=2", "-Z"], "also unknown: --end, -Z\n"),
        (["backfill", "start", "w", "--start", "1"], " --from, "),
        (["run", "start", "--x", "--key", "--y", "--z", "--", "--w"], "also unknown: --z\n"),
        (["secret", "set"], "list, put"),
        (["runs"], "Did you mean 'grampus run list'"),
        (["workflow", "aply"], "apply"),
        (
            ["logs", "last"],
            "no such command 'logs'. Did you mean 'grampus run logs', 'grampus kernel logs'",
        ),
        (["run", "hello.py"], "start it with 'grampus run start hello.py'."),
        (["run", "hello"], "If hello is a workflow, start it with 'grampus run start hello'."),
        (["run", "diff"], "Did you mean 'grampus run metrics'?\n"),
        (["run", "strat"], "Did you mean 'grampus run start'?"),
        (["rollback"], "'grampus deploy --rollback', 'grampus workflow rollback'"),
        (["server", "stop"], "To stop a node"),
        (["worker", "stop"], "To stop a node"),
        (["down"], "To stop a node, press Ctrl-C in its terminal"),
        (["run", "start", "hello", "shop=Oslo"], "write -p before each: -p KEY=VALUE"),
        (["backfill", "start", "hello", "shop=New York"], "-p KEY=VALUE"),
        (["run", "list", "hello"], " --workflow\n"),
        (["backup"], "Did you mean 'grampus cluster snapshot'?"),
        (["run", "start"], "specify what to run: the name of a workflow, or a file"),
        (["run", "list", "--limit", "0"], "--limit"),
        (["run", "list", "-o", "xml"], "'--output': 'xml' is not one of 'text', 'json'"),
        (["run", "list", "--state", "BROKEN"], "allowed: QUEUED, RUNNING"),
        (["run", "start", "w", "-p", "year"], "KEY=VALUE"),
        (["run", "start", "w", "-p", "a=1", "-p", "a=2"], "given twice"),
        (["run", "start", "w", "--priority", "2000"], "--priority"),
        (["run", "start", "w", "--key", "clé"], "printable ASCII"),
        (["run", "show", "abc"], "too short"),
        (
            ["up", "--slots", "0"],
            "--slots: `slots` has an invalid value (found '0'; allowed: a whole",
        ),
        (["up", "--listen", "8470"], "HOST:PORT"),
        (["--server", "localhost", "worker", "list"], "allowed: addresses such as"),
        (["workflow", "delete", "w"], "use --yes"),
        (["workflow", "show", "\udcff"], "not UTF-8"),
        (["worker", "list", "--token-file", "/none"], "cannot be read"),
    ],
)
def test_wrong_usage_is_told_on_stderr_and_exits_with_2(
    grampus: Run, arguments: list[str], told: str
) -> None:
    code, out, err = grampus(*arguments)
    assert (code, out) == (2, "")
    assert err.startswith("error: ")
    assert told in err


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("kv set a 1", ["kv put"]),
        ("variable set a 1", ["variable put"]),
        ("pool create db", ["pool set"]),
        ("run create", ["run start"]),
        ("run stop last", ["run cancel"]),
        ("run restart last", ["run retry"]),
        ("schedule stop sales", ["schedule pause"]),
        ("token delete ci", ["token revoke"]),
        ("user delete anna", ["user disable"]),
        ("cluster backup", ["cluster snapshot"]),
        ("workflow run sales", ["run start"]),
        ("run sales", ["run start sales"]),
        ("run sales --wait", ["run start sales"]),
        ("run sales day=1", ["run start sales"]),
        ("run metric", ["run metrics", "run start metric"]),
        ("run lgos last", ["run logs"]),
        ("kv ptu", ["kv put"]),
        ("kv GET", ["kv get"]),
        ("depoly", ["deploy"]),
        # Each of these looks like a command that does something else.
        ("run halt last", []),
        ("model set", []),
        ("cluster restart", []),
        ("dataset undelete", []),
        ("secret lock", []),
        ("service start", []),
    ],
)
def test_a_wrong_word_leads_to_the_right_command_or_to_none(
    grampus: Run, typed: str, meant: list[str]
) -> None:
    code, _, err = grampus(*typed.split())
    assert code == 2
    assert re.findall(r"'(.+?)'", err.splitlines()[0])[1:] == [f"grampus {each}" for each in meant]


@pytest.mark.parametrize(("typed", "meant"), SUGGESTIONS.items())
def test_a_suggestion_replaces_no_command_and_names_one(
    grampus: Run, typed: str, meant: str
) -> None:
    assert f"Did you mean 'grampus {meant}'?" in grampus(*typed.split())[2]
    assert grampus(*meant.split(), "--help")[0] == 0


def test_the_version_is_data(grampus: Run) -> None:
    code, out, err = grampus("--version")
    assert (code, err) == (0, "")
    assert out.startswith("grampus ")


@pytest.mark.parametrize(
    "arguments",
    [
        ["run", "list"],
        ["run", "start", "w", "-p", "a=b"],
        ["run", "cancel", "last"],
        ["workflow", "pause", "w"],
        ["worker", "list", "-o", "json"],
    ],
)
def test_without_a_server_it_says_where_it_looked_and_exits_with_3(
    grampus: Run, nowhere: str, arguments: list[str]
) -> None:
    code, out, err = grampus(*arguments, "--server", f"{nowhere},{nowhere}0")
    assert (code, out) == (2, "")
    other = nowhere.replace("127.0.0.1", "127.0.0.2")
    code, out, err = grampus(*arguments, "--server", f"{nowhere},{other}")
    assert (code, out) == (3, "")
    assert f"{nowhere}: connection refused" in err
    assert f"{other}: connection refused" in err
    assert "grampus up" in err


def test_options_of_a_lock_come_before_its_name(grampus: Run, nowhere: str) -> None:
    code, out, err = grampus("kv", "lock", "backup", "--server", nowhere, "--", "true")
    assert (code, out) == (2, "")
    assert "--server comes after NAME" in err
    assert nowhere in grampus("kv", "lock", "--server", nowhere, "backup", "--", "true")[2]


def test_a_server_that_never_answers_is_given_up_within_five_seconds(grampus: Run) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        begun = time.monotonic()
        code, _, err = grampus("run", "list", "--server", f"http://127.0.0.1:{port}")
        assert code == 3
        assert "no response in time" in err
        assert time.monotonic() - begun < 20  # five, and what the machine takes


def test_the_server_may_be_named_before_the_noun(grampus: Run, nowhere: str) -> None:
    assert nowhere in grampus("--server", nowhere, "run", "list")[2]
    other = nowhere.replace("127.0.0.1", "127.0.0.2")
    assert other in grampus("--server", nowhere, "run", "list", "--server", other)[2]


def test_the_server_may_be_named_in_the_environment(
    grampus: Run, nowhere: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GRAMPUS_SERVER", nowhere)
    code, _, err = grampus("run", "list")
    assert code == 3
    assert nowhere in err


def test_config_show_prints_each_setting_with_its_source(grampus: Run, tmp_path: Path) -> None:
    code, out, err = grampus("config", "show", "-o", "json", "--data", str(tmp_path / "d"))
    assert (code, err) == (0, "")
    rows = {row["name"]: row for row in json.loads(out)}
    assert rows["data"] == {"name": "data", "value": str(tmp_path / "d"), "source": "option --data"}
    assert rows["state"]["source"] == "environment GRAMPUS_STATE"
    shown = [line.split() for line in grampus("config", "show")[1].splitlines()]
    assert ["listen", "127.0.0.1:8470", "default"] in shown


def test_a_wrong_settings_file_is_wrong_usage(grampus: Run, tmp_path: Path) -> None:
    file = tmp_path / "etc/grampus/grampus.toml"
    file.parent.mkdir(parents=True)
    file.write_text("slot = 3\nname = 4\n")
    code, _, err = grampus("config", "show")
    assert code == 2
    assert f"error: {file}:1: there is no setting `slot`; did you mean `slots`?" in err
    assert err.endswith("2 errors\n")


@pytest.mark.parametrize("text", ["1e300", "0", "nan", "inf", "-1", "soon", ""])
def test_a_time_that_is_none_is_wrong_usage(grampus: Run, text: str) -> None:
    code, _, err = grampus("run", "wait", "last", "--timeout", text)
    assert code == 2
    assert err.startswith("error: --timeout: cannot be used")


@pytest.mark.parametrize(
    "arguments", [["workflow", "validate", ""], ["run", "start", ""], ["up", "--data", ""]]
)
def test_an_empty_name_is_not_the_working_directory(grampus: Run, arguments: list[str]) -> None:
    code, _, err = grampus(*arguments)
    assert code == 2
    assert err.count("\n") == 1


def test_what_children_of_a_users_module_print_is_no_data(tmp_path: Path) -> None:
    (tmp_path / "loud.py").write_text(
        "import os\nfrom grampus import shell, workflow\nos.system('echo noise')\n"
        "os.write(1, b'more noise\\n')\n"
        "@workflow\ndef loud():\n    shell('true', name='a')\n"
    )
    done = subprocess.run(
        [sys.executable, "-m", "grampus.cli.main", "workflow", "validate", "loud.py", "-o", "json"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[3] / "src")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert json.loads(done.stdout) == [{"source": "loud.py", "name": "loud", "tasks": 1}]
    assert "noise" in done.stderr


def test_a_token_file_that_is_not_there_is_told_in_words(grampus: Run) -> None:
    _, _, err = grampus("worker", "list", "--token-file", "/none")
    assert err == "error: the token file /none cannot be read: No such file or directory\n"


@pytest.mark.parametrize("group", COMMAND_SECTIONS)
def test_every_command_of_a_large_group_has_a_section_and_recovery_is_last(
    grampus: Run, group: str
) -> None:
    listed = " ".join(COMMAND_SECTIONS[group].values()).split()
    assert sorted(listed) == sorted(typer.main.get_command(app).commands[group].commands)
    assert re.findall(r"^(\w.*):$", grampus(group, "--help")[1], re.MULTILINE)[-1] == "Recover"


def test_every_option_of_submit_has_a_section():
    root = typer.main.get_command(app)
    options = {max(each.opts, key=len) for each in root.commands["submit"].params}
    listed = " ".join(OPTION_SECTIONS["submit"].values()).split()
    assert set(listed) <= options
    assert options - set(listed) == {"command", "--output", "--server", "--token-file", "--ca"}


def test_a_new_project_leads_to_the_manual(grampus: Run, tmp_path: Path) -> None:
    manual = Path(grampus("--help")[1].splitlines()[-1].strip())
    notes = tmp_path / "shop/AGENTS.md"
    grampus("init", str(notes.parent))
    pages = re.findall(r"`(\S+\.md)`", notes.read_text())
    assert "start/how-do-i.md" in pages
    assert [page for page in pages if not (manual / page).is_file()] == []

    notes.write_text("Our own rules")
    assert "kept    AGENTS.md" in grampus("init", str(notes.parent))[1]
    assert notes.read_text() == "Our own rules"


def test_the_options_of_a_job_are_not_unknown(grampus: Run) -> None:
    _, _, err = grampus("submit", "--gpus", "1", "--mem", "2", "--", "train", "--epochs")
    assert "also unknown: --mem\n" in err


def test_init_lists_the_workflows_of_a_folder_and_changes_no_project(
    grampus: Run, tmp_path: Path
) -> None:
    (root := tmp_path / "shop").mkdir()
    (root / "w.yaml").write_text("workflow: w\ntasks: {a: {shell: 'true'}}")
    assert grampus("init", str(root))[0] == 0
    project = (root / "grampus.yaml").read_text()
    assert "format" not in project
    assert '\nworkflows: ["w.yaml"]\n' in project
    assert grampus("workflow", "validate", str(root))[0] == 0
    assert grampus("init", str(root))[0] == 0
    assert (root / "grampus.yaml").read_text() == project

    (root / "grampus.yaml").write_text(f"{project}format: 2\n")
    for command in (["init"], ["workflow", "validate"]):
        code, _, err = grampus(*command, str(root))
        assert (code, "no longer supported" in err) == (2, True)
