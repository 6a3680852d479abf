"""One story for each main feature, on a real node, told as the manual tells it.

The stories share the node, so each uses its own names. Each runs in a copy of `files/`. They are
part of `make test`, so keep them cheap and free of heavy extras: use the CLI for the main action,
and the client to wait and to check.
"""

import hashlib
import os
import re
import shutil
import signal
import sqlite3
import subprocess
from contextlib import closing, suppress
from pathlib import Path

import httpx
import pytest

from grampus import Client
from grampus.errors import ConditionFailed, Forbidden, NotFound, Unauthorized
from tests.support.fakes.receivers import Answer, receiving
from tests.support.ports import free_port
from tests.support.processes.node import Ground
from tests.support.waiting import PATIENCE, until

FILES = Path(__file__).with_name("files")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("stories"))
    with ground.up("--listen", f"127.0.0.1:{free_port()}") as node:
        yield node


@pytest.fixture
def client(node):
    with node.ground.client(PATIENCE) as client:
        yield client


@pytest.fixture
def http(node):
    with httpx.Client(base_url=node.url, timeout=PATIENCE, trust_env=False) as http:
        yield http


@pytest.fixture
def here(tmp_path):
    """The user's working directory."""
    return shutil.copytree(FILES, tmp_path / "work")


@pytest.fixture
def grampus(node, here):
    """Runs a command, checks its exit code, and returns its output."""

    def run(*arguments, code=0, input="", cwd=here):
        done = subprocess.run(
            [*node.ground.base_command, *map(str, arguments)],
            env=node.ground.env,
            cwd=cwd,
            input=input,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout.strip()

    return run


@pytest.fixture(scope="module")
def alerted(node):
    """A webhook with an alert rule, and a run that has failed.

    Grampus holds an alert back for ten seconds. The first story uses this fixture and one of the
    last reads the alert, so that the others run in the meantime.
    """
    with receiving() as webhook, node.ground.client(PATIENCE) as client:
        client.connections.put("team", webhook.url, kind="webhook", workflows="*")
        client.alerts.add("failed", to="team", workflows="invoices")
        run = client.start(Path(shutil.copy(FILES / "invoices.yaml", node.ground.folder)))
        assert client.wait(run, PATIENCE).state == "FAILED"
        yield webhook, run.id


def succeeds(client, run):
    ended = client.wait(run, PATIENCE)
    assert ended.state == "SUCCEEDED", ended.reason
    return ended


def states(client, run):
    return {task.name: task.state for task in client.tasks(run)}


def log(client, run, task):
    return "".join(piece.text for piece in client.logs(run, task))


def test_a_test_alert_reaches_the_webhook(grampus, alerted):
    webhook, run = alerted
    grampus("alert", "test", "team")
    (message,) = [each.body for each in webhook.received if run not in each.body["text"]]
    assert "test" in message["title"].lower()


def test_a_python_workflow_passes_a_data_frame(grampus, client):
    run = grampus("run", "start", "shops.py", "-p", "shop=Oslo", "--wait")
    assert client.result(run, "total") == 20
    assert re.search(r"Lisbon\s+30", grampus("run", "result", "last", "extract"))
    assert "adding up Oslo" in grampus("run", "logs", "last")


def test_a_yaml_workflow_runs_shell_http_and_sql_tasks(grampus, here):
    database = here / "stock.db"
    answer = Answer(headers={"Content-Type": "application/json"}, body='{"crates": 7}')
    with receiving(answer) as shop:
        params = ["-p", f"url={shop.url}", "-p", f"database={database}"]
        grampus("run", "start", "stock.yaml", *params, "--wait")
    assert [request.body for request in shop.received] == [{"fruit": "pears"}]
    with closing(sqlite3.connect(database)) as connection:
        assert connection.execute("SELECT * FROM stock").fetchall() == [("pears", 7)]


def test_rendered_inputs_show_what_ran_but_no_secret(grampus, client, here):
    client.secrets.put("greeting", "good morning", workflows="*")
    (here / "greet.yaml").write_text("""
workflow: greet
params: {name: Ada}
tasks:
  plain: {shell: "echo {{ params.name }}", env: {WORD: "{{ secrets.greeting }}"}}
  second: {shell: "echo {{ params.name }}", after: [plain]}
  filtered:
    after: [second]
    shell: "echo {{ params.name | upper }}; exit 1"
    env: {WORD: "{{ secrets.greeting | upper }}"}
""")
    run = client.start(here / "greet.yaml")
    assert client.wait(run, PATIENCE).state == "FAILED"
    plain = client.rendered_inputs(run, "plain").items
    assert [(x.field, x.text) for x in plain] == [("shell", "echo Ada"), ("env.WORD", "***")]
    printed = grampus("run", "rendered-inputs", run.id, "filtered")
    assert printed == "shell:\n  echo ADA; exit 1\nenv.WORD:\n  ***"
    grampus("run", "retry", run.id, "--from", "plain")
    client.wait(run, PATIENCE)
    assert "has been rerun since" in client.rendered_inputs(run, "second", 1).note
    assert client.rendered_inputs(run, "second").items


def test_a_map_feeds_a_branch(grampus, client):
    run = grampus("run", "start", "squares.yaml", "--wait")
    assert client.result(run, "square") == [{"value": "4"}, {"value": "9"}, {"value": "16"}]
    assert client.result(run, "many") == {"last": "16"}
    found = states(client, run)
    assert (found["few"], found["report"]) == ("SKIPPED", "SUCCEEDED")


def test_a_dynamic_workflow_loops_and_catches_an_exception(grampus, client):
    run = grampus("run", "start", "tune.py", "-p", "goal=25", "--wait")
    assert client.result(run, "tune") == 3
    calls = {call.name: call.state for call in client.calls(run)}
    assert calls == {"score.0": "FAILED", "score.1": "SUCCEEDED", "score.2": "SUCCEEDED"}
    assert "skipping depth 1: too shallow" in log(client, run, "tune")


def test_a_sub_workflow_returns_its_output(grampus, client):
    grampus("workflow", "apply", "nightly.yaml")
    run = succeeds(client, client.start("nightly"))
    assert log(client, run, "report") == "reading clean_orders\n"
    child = client.run(client.task(run, "prepare").sub_run)
    assert (child.workflow, child.params, child.parent) == ("clean", {"table": "orders"}, run.id)


def test_one_task_is_retried_and_another_times_out(grampus, client):
    run = grampus("run", "start", "flaky.yaml", "--wait", code=1)
    assert states(client, run) == {"fetch": "SUCCEEDED", "hang": "TIMED_OUT"}
    assert [attempt.exit for attempt in client.task(run, "fetch").attempts] == [1, 1, 0]


def test_a_failed_run_resumes_at_the_failed_task(grampus, client, here):
    run = grampus("run", "start", "load.yaml", "-p", f"folder={here}", "--wait", code=1)
    assert states(client, run)["read"] == "FAILED"
    assert "input.txt" in log(client, run, "read")

    (here / "input.txt").write_text("42\n")
    grampus("run", "retry", run, "--wait")
    assert (here / "steps").read_text().split() == ["extract", "publish"]

    rerun = succeeds(client, client.start_like(run, "read"))
    assert rerun.id != run
    assert log(client, rerun, "read") == "42\n"
    assert (here / "steps").read_text().split() == ["extract", "publish", "publish"]


def test_a_cancelled_run_stops_and_cleans_up(grampus, client, here):
    run = client.start(here / "endless.yaml", {"folder": str(here)})
    until((here / "started").exists)
    grampus("run", "cancel", run.id)
    assert client.wait(run, PATIENCE).state == "CANCELLED"
    assert states(client, run)["work"] == "CANCELLED"
    assert (here / "tidied").exists()
    assert not (here / "reported").exists()


def test_explain_names_the_pool_that_a_task_waits_for(grampus, client, here):
    client.pools.set("warehouse", 0)
    run = client.start(here / "pooled.yaml")
    until(lambda: client.pools.show("warehouse").waiting == 1)
    explanation = grampus("run", "explain", run.id)
    assert "warehouse" in explanation
    assert "[pool-full]" in explanation
    client.pools.set("warehouse", 1)
    succeeds(client, run)


def test_a_schedule_starts_a_run_for_each_tick(grampus, client):
    grampus("workflow", "apply", "pulse.yaml")
    try:
        until(lambda: len(list(client.runs("pulse", "SUCCEEDED"))) >= 2, every=0.1)
    finally:
        client.pause_schedule("pulse")
    runs = list(client.runs("pulse", "SUCCEEDED"))
    seen = [int(client.result(run, "beat")["tick"]) for run in runs]
    assert seen == [run.tick.timestamp() * 1000 for run in runs]
    assert len(set(seen)) == len(seen)
    assert client.schedule("pulse").paused


def test_a_backfill_runs_each_past_day_once(grampus, client, here):
    client.apply(here / "daily.yaml")
    days = here / "days.txt"
    command = ["backfill", "start", "daily", "-p", f"days={days}", "--from", "2025-01-01", "--wait"]
    grampus(*command, "--to", "2025-01-02")
    assert days.read_text().split() == ["2025-01-01", "2025-01-02"]
    grampus(*command, "--to", "2025-01-03")
    assert days.read_text().split() == ["2025-01-01", "2025-01-02", "2025-01-03"]


def test_events_and_webhooks_start_runs(grampus, client, http, here):
    client.apply(here / "ship.yaml")
    headers = {"Authorization": f"Bearer {grampus('webhook', 'create', 'orders')}"}
    for order in ({"id": 16, "total": 0}, {"id": 17, "total": 3}):
        assert http.post("/api/v1/hooks/orders", json=order, headers=headers).status_code == 202
    grampus("event", "send", "hook/orders", "--data", '{"id": 18, "total": 5}')
    until(lambda: len(list(client.runs("ship", "SUCCEEDED"))) >= 2, every=0.1)
    logs = sorted(log(client, run, "send") for run in client.runs("ship"))
    assert logs == ["shipping 17\n", "shipping 18\n"]


def test_a_run_waits_for_approval(grampus, client, here):
    run = client.start(here / "prices.yaml")
    (question,) = until(lambda: client.questions(run))
    assert question.text == "Load the new prices?"
    assert not client.task(run, "load").attempts
    grampus("run", "approve", run.id, "ok", "-f", "limit=500")
    succeeds(client, run)
    assert log(client, run, "load") == "loading 500 rows\n"


def test_a_result_is_cached_until_its_input_changes(client, here, tmp_path):
    orders = tmp_path / "orders.csv"
    client.apply(here / "lines.yaml")

    def count():
        run = succeeds(client, client.start("lines", {"path": str(orders)}))
        (attempt,) = client.task(run, "count").attempts
        return run.id, attempt, client.result(run, "count")["lines"]

    orders.write_text("a\nb\n")
    first, attempt, lines = count()
    if "can't watch tasks" in attempt.cache:
        pytest.skip("the cache needs ptrace, which this machine doesn't allow")
    assert (lines, attempt.cached_from) == ("2", None)

    _, attempt, lines = count()
    assert (lines, attempt.cached_from) == ("2", first), attempt.cache

    orders.write_text("a\nb\nc\n")
    _, attempt, lines = count()
    assert (lines, attempt.cached_from) == ("3", None)
    assert "orders.csv changed" in attempt.cache


def test_a_secret_reaches_its_task_and_is_masked_in_the_log(grampus, client, here):
    secret = "k3v7-x2m4-q7ab-9zp1"
    grampus("secret", "put", "crm_token", "--for", "*", input=secret + "\n")
    run = succeeds(client, client.start(here / "crm.yaml"))
    assert client.result(run, "pull") == {"digest": hashlib.sha256(secret.encode()).hexdigest()}
    assert log(client, run, "pull") == f"using {'*' * len(secret)}\n"


def test_logs_are_searched_across_runs_without_secrets_or_other_teams(grampus, client, node, here):
    def find(text, client=client):
        return [(m.task, m.text) for page in client.search_logs(text) for m in page.items]

    client.secrets.put("till", "j8w2-r5t9-c4hx", workflows="*")
    (here / "tills.yaml").write_text(f"""
workflow: tills
params: {{shops: [Oslo, Bern]}}
tasks:
  count: {{map: "{{{{ params.shops }}}}", shell: "echo till jammed in {{{{ item }}}}"}}
  close:
    after: [count]
    env: {{KEY: "{{{{ secrets.till }}}}"}}
    shell: echo till jammed with $KEY >&2; until [ -e {here}/go ]; do sleep 0.05; done
""")
    run, masked = client.start(here / "tills.yaml"), ("close", f"till jammed with {'*' * 14}")
    try:
        until(lambda: masked in find("till jammed"))
        assert find("r5t9") == []
    finally:
        (here / "go").touch()
    succeeds(client, run)
    assert find("r5t9") == []
    printed = grampus("run", "logs", "--workflow", "tills", "--since", "7d", "--grep", "jammed in")
    assert [line.partition(f" tills {run.id} ")[2] for line in printed.splitlines()] == [
        "count.1/1 | till jammed in Bern",
        "count.0/1 | till jammed in Oslo",
    ]
    for user, pattern, count in (("cashier", "till*", 3), ("baker", "oven*", 0)):
        grampus("user", "add", user, "--role", "viewer", "--for", pattern, "--no-login", "--yes")
        token = grampus("token", "create", "search", "--user", user)
        with Client(node.url, token=token, timeout=PATIENCE) as viewer:
            assert len(find("till jammed", viewer)) == count
            assert sum(page.runs for page in viewer.search_logs("x", "tills")) == bool(count)


def test_a_new_project_is_deployed_and_runs(grampus, client, tmp_path):
    project = tmp_path / "analytics"
    grampus("init", project)
    grampus("deploy", cwd=project)
    run = succeeds(client, client.start("orders"))
    assert client.result(run, "summarize") == "$62.49"


def test_a_submitted_job_keeps_its_metrics_and_files(grampus, client, here):
    output = grampus("submit", "--", "python", "train.py", 3, cwd=here / "job")
    assert output == "final loss 1.0"
    run = client.last_started()
    points = client.curves(run, "job")["loss"]
    assert [(point.step, point.value) for point in points] == [(0, 4), (1, 2), (2, 1)]
    grampus("run", "files", "last", "--to", "results")
    assert (here / "results" / "weights.txt").read_text() == "1.0"


def test_exec_runs_a_command_inside_a_running_task(grampus, client, here):
    run = client.start(here / "desk.yaml", {"folder": str(here)})
    try:
        until(lambda: (here / "started").exists() and states(client, run)["work"] == "RUNNING")
        script = "cat progress.txt; echo $GRAMPUS_RUN"
        assert grampus("run", "exec", run.id, "--", "sh", "-c", script) == f"halfway\n{run.id}"
    finally:
        (here / "go").touch()
    succeeds(client, run)


def test_a_service_answers_behind_the_gateway(grampus, client, http, here):
    (here / "menu.txt").write_text("soup")
    grampus("service", "apply", "site.yaml", "--wait")
    service = client.service("site")
    service.wait(PATIENCE)
    url = service.url.rstrip("/") + "/menu.txt"
    assert http.get(url, headers=service.headers()).text == "soup"
    assert http.get(url).status_code == 401
    service.delete()
    assert "site" not in [each.name for each in client.services()]


def test_a_model_is_added_and_served(grampus, client, here):
    assert grampus("model", "add", "fare", "fare:predict", "--alias", "prod") == "fare@1"
    client.apply(here / "fare.yaml")
    service = client.service("fares")
    service.wait(PATIENCE)
    answer = client.models.predict("fares", {"distance": [1.0, 10.0]}, timeout=PATIENCE)
    assert answer["price"].tolist() == [7, 25]
    service.delete()


def test_keys_are_swapped_and_locks_exclude_others(grampus, client):
    revision = client.kv.put("/app/color", "blue")
    grampus("kv", "put", "/app/color", "green", "--if-revision", revision)
    with pytest.raises(ConditionFailed):
        client.kv.put("/app/color", "red", if_revision=revision)
    assert client.kv.get("/app/color").value == b"green"

    command = ["--", "sh", "-c", "echo $GRAMPUS_FENCING_TOKEN"]
    ttl = ["--ttl", f"{PATIENCE:g}s"]
    with client.kv.lock("backup", ttl=PATIENCE) as lock:
        assert grampus("kv", "lock", *ttl, "--wait", "0s", "backup", *command, code=4) == ""
    assert int(grampus("kv", "lock", *ttl, "backup", *command)) > lock.token


def test_an_imported_cron_job_runs(grampus, client, here):
    crontab = f"GREETING=hello\n30 2 1 1 * cd / && echo $GREETING > {here}/cron.txt\n"
    grampus("import", "crontab", "-", "--to", "imported", "--tz", "UTC", input=crontab)
    (file,) = (here / "imported").iterdir()
    run = succeeds(client, client.start(file))
    assert (here / "cron.txt").read_text() == "hello\n"
    (tick,) = client.next_ticks(run.workflow, 1)
    assert f"{tick.tick:%m-%d %H:%M}" == "01-01 02:30"


def test_the_console_is_served_with_its_files(grampus, http):
    link = grampus("console", "--no-browser")
    page = http.get(link, headers={"Accept": "text/html"}, follow_redirects=True)
    assert "<title>Grampus" in page.text
    files = re.findall(r'(?:src|href)="([^"]+\.(?:js|css))"', page.text)
    assert files
    for file in files:
        answer = http.get(page.url.join(file))
        assert answer.status_code == 200
        assert re.search("javascript|css", answer.headers["Content-Type"])


def test_a_snapshot_is_restored_into_a_new_folder(grampus, client, here):
    client.kv.put("/backup/note", "written before the snapshot")
    grampus("cluster", "snapshot", "backup.tar")
    client.kv.put("/backup/note", "written after the snapshot")
    grampus("cluster", "restore", "backup.tar", "--data", "restored", "--yes")
    # Starting a node on the folder would cost more than most stories do.
    data = b"".join(file.read_bytes() for file in (here / "restored").rglob("*") if file.is_file())
    assert b"written before the snapshot" in data
    assert b"written after the snapshot" not in data


def test_a_token_can_do_only_what_its_role_allows(grampus, client, node, here):
    client.apply(here / "teams.yaml")
    grampus("user", "add", "ci", "--role", "operator", "--for", "etl_*", "--no-login", "--yes")
    token = grampus("token", "create", "nightly", "--user", "ci")
    with Client(node.url, token=token, timeout=PATIENCE) as ci:
        assert [workflow.name for workflow in ci.workflows()] == ["etl_users"]
        succeeds(ci, ci.submit("etl_users").id)
        with pytest.raises(NotFound):
            ci.submit("payroll")
        with pytest.raises(Forbidden):
            ci.delete_workflow("etl_users")
        client.tokens.revoke("nightly", "ci")
        with pytest.raises(Unauthorized):
            ci.submit("etl_users")
    assert ("startRun", "ok") in [(r.operation, r.outcome) for r in client.audit.list(user="ci")]


def test_a_failed_run_raises_an_alert(alerted):
    webhook, run = alerted
    (message,) = until(lambda: [each.body for each in webhook.received if run in each.body["text"]])
    (alert,) = message["alerts"]
    assert (alert["event"], alert["run"], alert["task"]) == ("failed", run, "send")


def test_a_task_survives_kill_9_of_the_node_and_runs_once(client, node, here):
    run = client.start(here / "survivor.yaml", {"folder": str(here)})
    until((here / "started").exists)
    os.kill(int((node.ground.data / "lock").read_text()), signal.SIGKILL)
    assert node.ended()[0] == -signal.SIGKILL
    node.kill()
    # If an earlier story has started the gateway, it would linger for a minute and delay the end.
    for pid, command in node.ground.processes().items():
        if "-m grampus.gateway" in command:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    # The fixture stops `node` in the end, so that object takes over the new process.
    vars(node).update(vars(node.ground.start("--listen", f"127.0.0.1:{node.port}")))
    node.ready()
    (here / "go").touch()
    succeeds(client, run)
    assert len(client.task(run, "say").attempts) == 1
    assert log(client, run, "say") == "before\nafter\n"
    assert (here / "started").read_text() == "once\n"


def test_a_program_gets_the_files_of_a_model_and_follows_its_alias(grampus, client, http, here):
    def add(text):
        (here / "menu").mkdir(exist_ok=True)
        (here / "menu" / "today.txt").write_text(text)
        grampus("model", "add", "menu", "menu", "--alias", "prod")

    add("soup")
    for model in ("menu", "menu@1", "menu@prod"):
        (here / "menus.yaml").write_text(f"service: menus\nmodel: {model}\n")
        with pytest.raises(Exception, match=r"menu@1 can't be served: .* add `shell`"):
            client.apply(here / "menus.yaml")
    command = "exec python3 -m http.server $PORT --bind 127.0.0.1 -d $GRAMPUS_MODEL_DIR"
    (here / "menus.yaml").write_text(
        f"service: menus\nmodel: menu@prod\nshell: {command}\nstrip_path: true\n"
    )
    grampus("service", "apply", "menus.yaml", "--wait")
    service = client.service("menus")
    url, headers = service.wait(PATIENCE).url + "today.txt", service.headers()
    assert http.get(url, headers=headers).text == "soup"
    add("stew")
    until(lambda: http.get(url, headers=headers).text == "stew")
    assert service.wait(PATIENCE).live_model == "menu@2"
    service.delete()
