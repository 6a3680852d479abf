"""From `grampus init` to deployments, differences and rollbacks."""

import io
import json
import subprocess
import sys
from pathlib import Path

import pytest
from msgspec import Raw
from msgspec.structs import replace

from grampus.ids import content_hash
from grampus.sdk.client import Client
from grampus.sdk.loading.bundle import pack
from grampus.sdk.loading.load import load
from grampus.sdk.loading.missing_code import files_of
from grampus.sdk.loading.project import import_cache
from grampus.sdk.publishing.server import Server
from tests.integration.cli_node import caller, found
from tests.support.samples.checkouts import write_files

PLAIN = "workflow: {}\ntasks: {{a: {{shell: x}}}}\n"


@pytest.fixture
def grampus(tmp_path, monkeypatch, capsys):
    """Runs commands in a new project."""
    with found(tmp_path, monkeypatch):
        (tmp_path / "shop").mkdir()
        monkeypatch.chdir(tmp_path / "shop")
        call = caller(capsys)

        def run(line, code=0):
            done = call(*line.split())
            assert done[0] == code, done
            return done[1] if "json" in line else done[1] + done[2]

        run("init")
        yield run


def git(*arguments):
    who = ("-c", "user.name=Dev", "-c", "user.email=dev@example.org", "-c", "commit.gpgsign=false")
    return subprocess.check_output(["git", *who, *arguments], text=True).strip()


def commit(message):
    git("init", "-qb", "main")
    git("add", "-A")
    git("commit", "-qm", message)
    return git("rev-parse", "HEAD")


def edit(file, old, new):
    Path(file).write_text(Path(file).read_text().replace(old, new))


def changes(text):
    return {each["name"]: each["change"] for each in json.loads(text)["items"]}


def test_a_skipped_file_still_replaces_what_somebody_else_has_deployed(grampus, monkeypatch):
    monkeypatch.setattr(import_cache, "_are_current", lambda stamps: True)
    monkeypatch.setattr(import_cache.ImportCache, "_stamps", lambda self, paths: {})
    edit("workflows/orders.py", "\n@workflow", "\nprint('importing')\n@workflow")
    assert "importing" in grampus("deploy")
    edit("workflows/orders.py", "'importing'", "'theirs'")
    with Client() as client:
        client.deploy()
    edit("workflows/orders.py", "'theirs'", "'importing'")
    said = grampus("deploy")
    assert "orders v3" in said
    assert "importing" not in said


def test_from_init_to_a_second_deployment_and_a_rollback(grampus):
    Path("workflows/old.yaml").write_text(PLAIN.format("old"))
    Path("workflows/web.yaml").write_text("service: web\nshell: serve\ninclude: [web.yaml]")
    first = commit("Start")
    assert f"Deployed shop at {first[:8]}: 3 new" in grampus("deploy")
    edit("shared/money.py", "${", "€{")
    Path("workflows/old.yaml").unlink()
    assert '+    return f"€{' in grampus("workflow diff workflows/orders.py")
    second = commit("Use euros")
    plan = grampus("deploy --prune --dry-run")
    assert "--- a/shared/money.py" in plan
    assert "(workflows/orders.py, new code or files)" in plan
    assert "pruned  workflow old" in plan
    done = grampus("workflow apply . --prune -o json")
    assert changes(done) == {"orders": "files", "web": "same", "old": "pruned"}
    assert '-    return f"${' in grampus("workflow diff orders")
    assert f"{second[:8]} on main: Use euros (Dev)" in grampus("workflow show orders")
    assert f"{first[:8]} on main: Start" in grampus("service show web")

    said = grampus("workflow rollback orders")
    assert f"rolled back to v1 (commit {first[:8]}), as v3" in said
    assert "the next deployment of shop replaces" in said
    assert "no differences" in grampus("workflow diff orders 1 3")
    assert "rollback to v1" in grampus("workflow versions orders")
    assert "no earlier version" in grampus("workflow rollback orders", 4)
    assert "is a service" in grampus("workflow rollback web --to 1", 4)
    grampus("run start orders")
    assert f"{first[:8]} on main" in grampus("run show last")
    assert "replaces the rollback to v1" in grampus("deploy")
    assert "rolled back to v1" in grampus("workflow rollback old")

    git("checkout", "-q", "--detach")
    edit("workflows/orders.py", "899", "900")
    grampus("workflow apply workflows/orders.py")
    origin = json.loads(grampus("workflow show orders -o json"))["origin"]
    assert (origin["commit"], origin["dirty"], origin["source"]) == (second, True, "")


def test_an_error_publishes_nothing_and_names_its_line(grampus):
    with open("grampus.yaml", "a") as file:
        file.write("pools: {db: 2}\nalerts:\n  - {on: failed, to: nobody}\n")
    assert "alerts[0]: there is no connection nobody" in grampus("deploy", 2)
    edit("grampus.yaml", "to: nobody", "run: page, tags: [core]")
    Path("workflows/page.yaml").write_text("workflow: page\ntasks:\n  a: {shell: x, pool: bd}\n")
    assert "page.yaml:3: tasks.a.pool: there is no pool bd" in grampus("deploy", 4)
    with Client() as client:
        assert (list(client.workflows()), list(client.pools.list())) == ([], [])
    edit("workflows/page.yaml", "bd", "db")
    assert "Deployed shop: 4 new" in grampus("deploy")
    assert "Deployed shop: 4 unchanged" in grampus("deploy")


def test_a_plan_explains_a_change_that_it_hides(grampus):
    Path("workflows/a.yaml").write_text(
        "workflow: a\ntasks: {a: {shell: x, env: {DB_PASSWORD: hunter2}}}"
    )
    grampus("deploy")
    edit("workflows/a.yaml", "hunter2", "hunter3")
    plan = grampus("deploy --dry-run")
    assert "only in hidden values" in plan
    assert "hunter" not in plan


def test_a_deployment_can_wait_for_its_services(grampus):
    grampus("deploy --wait")
    Path("workflows/web.yaml").write_text("service: web\nshell: serve\n")
    grampus("deploy --wait --dry-run")
    assert "service explain web" in grampus("deploy --wait --timeout 10ms", 130)
    grampus("service stop web")
    grampus("deploy --wait")


def test_a_folder_is_read_recursively_only_as_a_project(grampus):
    Path("grampus.yaml").unlink()
    Path("top.yaml").write_text(PLAIN.format("top"))
    assert [x["name"] for x in json.loads(grampus("workflow apply . -o json"))] == ["top"]
    for line in ("workflow apply . --prune", "deploy", "workflow apply . --source shop"):
        assert "grampus init" in grampus(line, 2)
    grampus("init")
    done = grampus("workflow apply . -o json")
    assert changes(done) == {"orders": "new", "top": "files"}
    refusal = grampus("deploy --source other", 4)
    assert "--take-over" in refusal
    assert "To keep both, rename this one" in refusal


EARLIER_FILES = {
    "flows/etl.py": "from grampus import task, workflow\n@task\ndef a(): pass\n"
    "@workflow(include=['*.sql'])\ndef etl(): a()\n",
    "flows/load.yaml": "workflow: load\ninclude: [conf.ini]\ntasks: {a: {shell: x}}",
    "flows/a.sql": "", "flows/conf.ini": "",
}  # fmt: skip


def deploy_as_before(folder, extra=()):
    """Deploys bundles that have only the files which each workflow names, and `extra`."""
    write_files(folder, EARLIER_FILES)
    items = []
    with Client() as client:
        server = Server(client._transport)
        for file in ("flows/etl.py", "flows/load.yaml"):
            (loaded,) = load(folder / file)
            paths = [folder / "flows" / name for name in files_of(loaded.bundle)]
            more = dict.fromkeys(extra, b"x")
            bundle, _ = pack(folder / "flows", paths, loaded.source, generated=more)
            workflow = replace(loaded.workflow, bundle=content_hash(bundle))
            server.store_bundles([replace(loaded, bundle=bundle)])
            items.append({"definition": Raw(workflow.content()), "file": file})
        bare = replace(workflow, name="bare", bundle=None)
        items.append({"definition": Raw(bare.content()), "file": "flows/bare.yaml"})
        server.api.post("/deployments", dict, {"source": "old", "items": items})
    project = {"grampus.yaml": "project: old\nformat: 3\nworkflows: [flows]"}
    write_files(folder, project | {"payroll.csv": "", "conf.ini": "private"})


@pytest.mark.parametrize("extra", [(), ("grampus.yaml",)], ids=["plain", "with its project file"])
def test_files_that_were_left_out_are_not_uploaded_unasked(grampus, tmp_path, monkeypatch, extra):
    deploy_as_before(old := tmp_path / "old", extra)
    monkeypatch.chdir(old)
    for line in (
        "deploy", "deploy --dry-run", "workflow apply flows/etl.py", "workflow apply flows",
        "workflow diff flows/load.yaml", "run start flows/load.yaml --trial",
    ):  # fmt: skip
        refusal = grampus(line, 4)
        assert "These are new:\n  conf.ini\n  payroll.csv\nList private" in refusal
        assert "--yes" in refusal
    with Client() as client:
        assert not Server(client._transport).has_bundle(load(old)[0].workflow.bundle)
    Path(".grampusignore").write_text("payroll.csv\n/conf.ini\n.grampusignore")
    grampus("deploy --dry-run")
    Path(".grampusignore").unlink()
    grampus("deploy --yes")
    Path("later.csv").write_text("")
    grampus("workflow apply flows/etl.py")
    Path("latest.csv").write_text("")
    grampus("deploy")


def test_a_terminal_asks_about_new_files(grampus, tmp_path, monkeypatch):
    deploy_as_before(old := tmp_path / "old")
    monkeypatch.chdir(old)
    monkeypatch.setattr(sys, "stdin", io.StringIO("n\ny\n"))
    for stream in (sys.stdin, sys.stderr):
        monkeypatch.setattr(stream, "isatty", lambda: True)
    assert "  payroll.csv\n" in grampus("deploy", 130)
    assert "Send them?" in grampus("deploy")
    Path("flows/etl.py").unlink()
    grampus("deploy --prune --yes")
    Path("later.csv").write_text("")
    assert "Send them?" not in grampus("deploy")


def test_init_overwrites_nothing_and_its_test_passes(grampus):
    Path("conftest.py").write_text("# mine\n")
    Path("workflows/orders.py").unlink()
    assert json.loads(grampus("init -o json"))["created"] == ["workflows/orders.py"]
    assert Path("conftest.py").read_text() == "# mine\n"
    assert "inside of the project" in grampus("init below", 2)
    # -P: as with the command `pytest`, the current folder is not in the path.
    command = [sys.executable, "-P", "-m", "pytest", "-q", "--disable-plugin-autoload"]
    assert "1 passed" in subprocess.run(command, capture_output=True, text=True).stdout


def test_the_project_from_init_passes_ruff_and_mypy(grampus):
    edit("workflows/orders.py", "@workflow\n", '@workflow(schedule="0 6 * * *")\n')
    # Checking Grampus too would take long. test_docs_types.py checks the types of the example.
    for line in ("ruff check", "ruff format --check", "mypy --follow-imports=skip"):
        command = [sys.executable, "-m", *line.split(), "."]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr


def test_deploy_remarks_on_no_file_of_init_and_leads_from_a_dotenv_to_secrets(grampus):
    Path(".gitlab-ci.yml").touch()
    Path("workflows/beside.py").touch()
    edit("workflows/orders.py", "from datetime", "import beside\nfrom datetime")
    assert "note:" not in grampus("deploy --dry-run")
    Path(".github/CODEOWNERS").touch()
    Path(".vscode/launch.json").touch()
    commit("Start")
    git("rm", "-q", "--cached", ".github/workflows/grampus.yml", ".vscode/settings.json")
    assert "note:" not in grampus("deploy --dry-run")

    Path(".mine").touch()
    assert "names them: .mine\n" in grampus("deploy --dry-run")
    Path(".env.prod").touch()
    assert "`grampus secret put NAME`" in grampus("deploy --dry-run")


def test_git_ignores_a_dotenv_file_and_reading_it_leads_to_secrets(grampus):
    Path(".env").write_text("PASSWORD=1")
    commit("Start")
    assert "note:" not in grampus("deploy --dry-run")
    read = "import pathlib\nfor file in pathlib.Path().glob('.env'): file.read_text()\n"
    edit("workflows/orders.py", "from datetime", f"{read}from datetime")
    assert "`grampus secret put NAME`" in grampus("deploy --dry-run", 2)


def test_a_repository_that_git_distrusts_is_not_deployed(grampus, monkeypatch):
    commit("Start")
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    if subprocess.run(["git", "status"], capture_output=True, check=False).returncode == 0:
        pytest.skip("this git does not check who owns a repository")
    assert "--add safe.directory" in grampus("deploy", code=2)


def test_a_deployment_without_git_says_what_it_lacks(grampus, monkeypatch):
    commit("Start")
    monkeypatch.setenv("PATH", "/nonexistent")
    assert "git is not installed" in grampus("deploy")


def test_versions_that_only_change_project_files_are_folded(grampus):
    for name in "abc":
        Path(f"workflows/{name}.yaml").write_text(PLAIN.format(name))
    for size in (1, 2, 17 << 20):
        Path("data").write_bytes(bytes(size))
        said = grampus("deploy")
    assert "changed 4 workflows (new code or files)\nDeployed" in said
    assert "data: changed" in grampus("workflow diff a")
    for flag, shown in (("", "31"), ("--all", "321")):
        rows = grampus(f"workflow versions a {flag}").splitlines()[1:]
        assert "".join(row[0] for row in rows) == shown


def test_one_command_rolls_back_a_whole_deployment(grampus):
    Path("workflows/old.yaml").write_text(PLAIN.format("old"))
    web = "service: web\nshell: serve\nreplicas: 2\ninclude: [web.yaml]"
    Path("workflows/web.yaml").write_text(web)
    first = commit("Start")
    grampus("deploy")
    assert "no earlier deployment of shop" in grampus("deploy --rollback", 4)
    Path("workflows/old.yaml").unlink()
    Path("workflows/added.yaml").write_text(PLAIN.format("added"))
    edit("workflows/web.yaml", "serve\nreplicas: 2", "crash\nreplicas: 3")
    second = commit("Break it")
    grampus("deploy --prune")
    edit("shared/money.py", "${", "€{")
    commit("Use euros")
    grampus("deploy")
    grampus("deploy")

    assert '+    return f"${' in grampus("deploy --rollback --dry-run")
    assert f"Rolled back shop to {second[:8]}" in grampus("deploy --rollback")
    done = changes(grampus("deploy --rollback -o json"))
    assert done == {"orders": "files", "web": "changed", "old": "new", "added": "pruned"}
    assert f"{first[:8]} on main: Start" in grampus("workflow show orders")
    assert "no earlier deployment" in grampus("deploy --rollback", 4)
    git("checkout", "-q", first)
    assert set(changes(grampus("deploy --prune -o json")).values()) == {"same"}
    git("checkout", "-q", "main")
    assert "replaces the rollback to v1" in grampus("deploy")


def test_dates_are_accepted_and_follow_a_rename_and_a_prune(grampus):
    daily = "schedule: {cron: '0 0 * * *', paused: true}\n"
    file, wait = Path("workflows/ods.yaml"), "wait: {after: ods, period: last_3_days}"
    file.write_text(PLAIN.format("ods") + daily)
    Path("workflows/mart.yaml").write_text(PLAIN.format("mart").replace("shell: x", wait) + daily)
    Path("workflows/mail.yaml").write_text(PLAIN.format("mail") + "schedule: {after: ods}")
    grampus("deploy")
    accept = grampus("schedule resume mart").partition("say so: grampus ")[2]
    assert "--task can't be combined" in grampus(f"{accept} --task a", 2)
    assert "marked" not in grampus(f"{accept} --dry-run")
    assert "marked 3 dates as done elsewhere" in grampus(accept)
    assert "done elsewhere" in grampus("audit list")
    with Client() as client:
        client.secrets.put("key", "a long secret", workflows="ods")
    grampus("alert add --on failed --for ods* --run mail")

    file.write_text(PLAIN.format("stage") + daily + "renamed_from: ods")
    assert "mail is scheduled after ods" in grampus("deploy", 4)
    Path("workflows/mail.yaml").write_text(PLAIN.format("mail") + "schedule: {after: stage}")
    for said in grampus("deploy --dry-run"), grampus("deploy"):
        for part in (
            "takes over from ods: 3 dates, its pause", "renamed to stage", "used again: mart",
            "but not stage: rule ", "stage doesn't get them: secrets.key",
        ):  # fmt: skip
            assert said.count(part) == 1, said
    backfill = accept.replace("--accept", "")
    assert "nothing to do" in grampus(backfill.replace("ods", "stage"))
    assert "takes over from stage: 3 dates" in grampus("deploy --rollback --yes")
    file.unlink()
    assert "it gets its 3 dates back" in grampus("deploy --prune --yes")
    grampus("workflow rollback ods --to 1")
    assert "nothing to do" in grampus(backfill)
