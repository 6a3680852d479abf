"""Commands whose features are otherwise tested through Python or HTTP, against real nodes."""

import json
import re
import shlex
import ssl
import uuid
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster.test_cluster_from_secret import Peers
from tests.promises.analytics import fill_experiment, write_files
from tests.promises.production import FILES
from tests.support.cli_caller import caller
from tests.support.fakes.receivers import receiving
from tests.support.manual.monitoring import samples, unpack, used_metrics
from tests.support.manual.pages import comes_out, commands_of
from tests.support.ports import free_port
from tests.support.processes.node import Ground
from tests.support.waiting import PATIENCE, until

SECURITY_PAGE = Path(__file__).parents[3] / "docs/operations/security.md"


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("commands"))
    with ground.up("--listen", f"127.0.0.1:{free_port()}"):
        yield ground


@pytest.fixture
def client(ground):
    with ground.client(PATIENCE) as client:
        yield client


@pytest.fixture
def grampus(ground, tmp_path, monkeypatch, capfd):
    """Runs a command line in this process, and returns what it has printed."""
    call = caller(ground.folder, monkeypatch, capfd)
    monkeypatch.chdir(tmp_path)

    def run(line):
        code, out, err = call(*shlex.split(line))
        assert code == 0, out + err
        run.stderr = err
        return out.strip() or err.strip()

    return run


@pytest.fixture
def apply(client, tmp_path):
    def apply(text):
        (tmp_path / "file.yaml").write_text(text)
        client.apply(tmp_path / "file.yaml")

    return apply


def test_an_alert_rule_is_listed_tested_muted_and_removed(grampus, client):
    with receiving() as webhook:
        client.connections.put("team", webhook.url, kind="webhook")
        grampus("alert test team")
        assert len(webhook.received) == 1
    client.alerts.add("failed", to="team", workflows="bills_*")
    assert "bills_eu" in grampus("alert mute bills_eu --for 1h")
    assert re.search(r"failed +team +bills_\*", grampus("alert list"))
    (rule,) = client.alerts.rules()
    grampus(f"alert remove {rule.id}")
    assert not client.alerts.rules()


def test_expiry_shows_a_missing_snapshot_and_then_its_time(grampus, client):
    client.secrets.put("crm", "correct horse", workflows="sales_*")
    shown = grampus("secret show crm")
    assert "sales_*" in shown
    assert "horse" not in shown
    grampus("alert snapshot 1s")
    until(lambda: "no snapshot was taken" in grampus("cluster expiry"))
    assert "last snapshot  none recorded" in grampus("cluster expiry")
    grampus("cluster snapshot backup.tar")
    taken = until(lambda: client.expiry().last_snapshot)
    assert f"last snapshot  {taken:%Y-%m-%d %H:%M:%S}" in grampus("cluster expiry")
    grampus("alert snapshot off")
    assert "can read the secrets" in grampus("secret unlock backup.tar.key")


def test_a_node_describes_its_settings(grampus, ground):
    assert str(ground.data) in grampus("config show")
    assert json.loads(grampus("cluster storage -o json"))["state"] == "embedded"
    assert "held" in grampus("cluster held")


def test_a_schedule_is_resumed_and_shows_its_ticks(grampus, client, apply):
    apply("workflow: pulse\nschedule: {every: 1s, paused: true}\ntasks: {a: {shell: 'true'}}")
    assert re.search("pulse.*paused", grampus("schedule list"), re.I)
    assert grampus("schedule trust-clock") == "nothing was held back"
    grampus("schedule resume pulse")
    run, *_ = until(lambda: list(client.runs("pulse")))
    assert len(re.findall(r"(?m)^.*\d\d:\d\d", grampus("schedule next pulse --count 3"))) == 3
    grampus("schedule pause pulse")
    assert run.id in grampus("schedule ticks pulse")
    until(lambda: re.search(r"DONE.*\npulse +[1-9]", grampus("schedule dates pulse")))


def test_approvals_are_listed_and_answered(grampus, client, apply):
    apply("workflow: ask\ntasks: {ok: {approve: {text: Ship it}}}")
    approved, declined = client.submit("ask").id, client.submit("ask").id
    until(lambda: grampus("run approvals").count("Ship it") == 2)
    grampus(f"run approve {approved}")
    grampus(f"run decline {declined} --reason 'too late'")
    grampus(f"run wait {approved}")
    client.wait(declined, PATIENCE)
    assert "too late" in client.task(declined, "ok").reason


def test_a_job_shows_its_log_result_metrics_and_files(grampus):
    Path("job.sh").write_text(
        'echo training; echo rows=7 >> "$GRAMPUS_OUTPUT"; echo weights > model.txt\n'
        """echo '{"step": 1, "loss": 0.25}' >> "$GRAMPUS_METRICS"\n"""
    )
    run = grampus("submit -d -- sh job.sh")
    grampus(f"run wait {run}")
    assert "training" in grampus(f"run logs {run}")
    assert json.loads(grampus(f"run result {run} job")) == {"rows": "7"}
    assert "0.25" in grampus(f"run metrics {run}")
    assert "model.txt" in grampus(f"run files {run}")


def test_a_running_task_can_be_entered_and_opened(grampus, ground, client, apply):
    port, serve = free_port(), "python3 -u -m http.server {{ params.port }} --bind 127.0.0.1"
    apply(f"workflow: desk\nparams: {{port: {port}}}\ntasks: {{a: {{shell: '{serve}'}}}}")
    run = client.submit("desk").id
    until(lambda: client.task(run, "a").state == "RUNNING")
    until(lambda: "Serving HTTP" in grampus(f"run logs {run} a"))
    assert str(port) in grampus(f"run rendered-inputs {run} a")
    assert ground.cli("run", "exec", run, "--", "touch", "visited").returncode == 0
    grampus(f"run ssh-setup --file {ground.folder}/ssh_config")
    assert (ground.folder / "ssh_config").read_text().startswith("Include ")
    assert grampus(f"run open {run} {port} --no-browser").startswith("http://")
    assert "visited" in httpx.get(f"http://127.0.0.1:{port}", timeout=PATIENCE).text
    client.cancel(run)


def test_versions_of_a_workflow_are_compared_and_rolled_back(grampus, client, apply):
    for word in ("old", "new"):
        apply(f"workflow: say\ntasks: {{a: {{shell: echo {word}}}}}")
    assert re.search(r"-.*echo old.*\n\+.*echo new", grampus("workflow diff say"))
    grampus("workflow rollback say")
    run = client.wait(client.submit("say"), PATIENCE)
    assert [line.text for line in client.logs(run, "a")] == ["old\n"]


def test_a_new_project_can_be_deployed(grampus, client):
    grampus("init shop")
    assert "orders" in {each.name for each in client.deploy("shop").items}


def test_a_created_webhook_is_listed_and_accepts_its_token(grampus, client):
    token = json.loads(grampus("webhook create paid -o json"))["token"]
    assert "paid" in grampus("webhook list")
    headers = {"Authorization": f"Bearer {token}"}
    assert httpx.post(
        client.hook_url("paid"), json={}, headers=headers, timeout=PATIENCE
    ).is_success


def test_variables_and_pools_are_stored_and_deleted(grampus):
    grampus("variable put region eu")
    assert grampus("variable get region") == "eu"
    assert "region" in grampus("variable list")
    grampus("variable delete region --yes")
    assert "region" not in grampus("variable list -o json")
    grampus("pool set warehouse 2")
    grampus("pool delete warehouse --yes")
    assert "warehouse" not in grampus("pool list -o json")


def test_keys_are_watched_and_locked(grampus, ground, client):
    client.kv.put("/app/colour", "blue")
    assert "/app/colour" in grampus("kv watch /app/ --from 1 --limit 1")
    assert ground.cli("kv", "lock", "backup", "--", "echo", "locked").stdout == "locked\n"
    with client.kv.lock("backup", ttl=3) as lock:
        client.kv.put("/members/web/1", "host-7:80", session=lock.session)
        assert "held" in grampus("kv locks")
        assert "/members/web/1" in grampus("kv sessions")
        assert "host-7:80" in grampus("kv registrations")
        grampus("kv break backup")
        assert not lock.held


def test_a_worker_is_drained_and_undrained(grampus, client):
    (worker,) = client.workers()
    grampus(f"worker drain {worker.name}")
    assert "drain" in grampus("worker list").lower()
    grampus(f"worker undrain {worker.name}")
    assert "drain" not in grampus("worker list").lower()


@pytest.mark.serving
def test_a_served_model_is_traced_and_rolled_back(grampus, client, tmp_path):
    write_files(tmp_path, FILES)
    run = grampus("run start fares/training.py --wait")
    assert "fare@1" in grampus(f"run models {run}")
    Path("fares/fare.py").write_text("def predict(distance):\n    return distance * 4\n")
    grampus("run start fares/training.py --wait")
    grampus("model rollback fare@prod")
    client.apply("fares.yaml")
    client.service("fares").wait(timeout=PATIENCE)
    assert "fare@1" in grampus("service models fares")
    assert grampus("service token fares") == client.service("fares").token()


@pytest.mark.serving
def test_experiments_are_listed_with_their_runs(grampus, client):
    fill_experiment(client)
    address = client.experiments.variables()["MLFLOW_TRACKING_URI"]
    assert f"export MLFLOW_TRACKING_URI={address}" in grampus("experiment env")
    assert "forecast" in grampus("experiment list")
    assert re.search("deep.*\n.*shallow", grampus("experiment runs forecast --sort metrics.loss"))


@pytest.mark.workbench
def test_a_kernel_is_explained_and_stopped(grampus, client):
    client.interpreters.start_workbench()
    kernel = client.interpreters.start(str(uuid.uuid4()), note="first.ipynb")
    until(lambda: "is READY" in grampus("kernel explain first.ipynb"))
    assert "first.ipynb" in grampus("kernel list")
    until(lambda: grampus("kernel logs first.ipynb") == grampus(f"run logs {kernel.run} main"))
    grampus(f"kernel stop {kernel.id[:8]}")
    until(lambda: not client.interpreters.list())


@pytest.fixture
def cluster(tmp_path, grampus, monkeypatch):
    """Three servers with TLS and a worker, to which the commands go."""
    site = Peers(tmp_path / "cluster")
    site.env |= {"GRAMPUS_LOG_FORMAT": "json", "GRAMPUS_LABELS": "stray=plankton-soup"}
    try:
        site.assemble()
        site.wait_for_version()
        site.batch_worker("w").ready(pattern="ready w\n")
        for name, value in site.variables().items():
            monkeypatch.setenv(name, value)
        yield site
    finally:
        site.end()


def scrape(cluster, name):
    folder = cluster.folder_of(name)
    return httpx.get(
        f"https://{cluster.address(name)}/metrics",
        headers={"Authorization": f"Bearer {(folder / 'token').read_text().strip()}"},
        verify=ssl.create_default_context(cafile=folder / "tls/ca.pem"),
        timeout=PATIENCE,
        trust_env=False,
    ).text


def diagnose(grampus, file, options=""):
    """Returns each node's problem, and the files of the archive."""
    nodes = json.loads(grampus(f"cluster diagnostics {file} {options} -o json"))["nodes"]
    return {node["name"]: node["problem"] for node in nodes}, unpack(Path(file).read_bytes())


def test_a_single_node_gives_its_diagnostics(grampus, client):
    file = Path(grampus("cluster diagnostics"))
    assert file.stat().st_mode & 0o777 == 0o600
    nodes = json.loads(unpack(file.read_bytes())["nodes.json"])
    assert [(node["role"], node["problem"]) for node in nodes] == [("server", ""), ("worker", "")]
    for arguments, error in ((file, "already exists"), ("new --node x", "no server or worker x")):
        with pytest.raises(AssertionError, match=error):
            grampus(f"cluster diagnostics {arguments}")


def check_tools_with_a_leader(cluster, grampus):
    with cluster.client() as client:
        client.secrets.put("soup", "plankton-soup")
    problems, files = diagnose(grampus, "all.tgz")
    assert problems == dict.fromkeys("abcw", "")
    for name, node in (cluster.servers | cluster.workers).items():
        folder = "worker-w" if name == "w" else f"server-{name}"
        assert json.loads(files[f"{folder}/status.json"])["pid"] == node.pid
        assert "stray=***" in files[f"{folder}/settings.json"]
    assert " INFO grampus" in files["server-a/node.log"]
    assert diagnose(grampus, "one.tgz", "--node w")[0] == {"w": ""}
    leader = cluster.settled(3).leader
    assert used_metrics() <= set(re.findall(r"# TYPE (\w+)", scrape(cluster, leader)))


def check_tools_without_a_leader(cluster, grampus):
    for name in "ac":
        cluster.kill(name)
    until(lambda: samples(scrape(cluster, "b")).get("can_lose") == -1, every=0.2)
    problems, files = diagnose(grampus, "outage.tgz")
    assert [name for name, problem in problems.items() if not problem] == ["b"]
    assert "not connected" in problems["a"]
    assert json.loads(files["cluster.json"])["leader"] is None
    for node in (cluster.servers["a"], cluster.workers["w"]):
        assert [json.loads(line)["message"] for line in node.said().splitlines()]


@pytest.mark.raft
def test_a_cluster_is_maintained(cluster, grampus):
    check_tools_with_a_leader(cluster, grampus)
    grampus("worker reserve gpu --for 'ml_*'")
    assert re.search(r"gpu +ml_\*", grampus("worker reservations"))
    grampus("worker unreserve gpu --yes")
    assert json.loads(grampus("worker reservations -o json")) == []
    grampus(f"cluster check --wait {PATIENCE:.0f}s")
    grampus("cluster wait-to-stop c")

    grampus("worker remove w --yes")
    until(lambda: "removed" in cluster.workers["w"].said())

    assert "ca.pem" in grampus("cluster expiry")
    copy = cluster.folder_of("c") / "tls/ca.pem"
    old, new = copy.read_text(), grampus("cluster renew-ca")
    ((_, shown),) = commands_of(SECURITY_PAGE.read_text())
    assert comes_out(re.sub(r"\d+", "…", shown), grampus.stderr)
    assert new not in old
    until(lambda: new in copy.read_text())
    check_tools_without_a_leader(cluster, grampus)
