"""The rules and the dashboard in `deploy/monitoring`, with a real Prometheus."""

import json
import subprocess
from contextlib import contextmanager, suppress

import httpx
import pytest
import yaml

from tests.acceptance.cli.test_everyday_commands import scrape
from tests.acceptance.cluster.test_cluster_from_secret import Peers
from tests.support.manual.monitoring import FOLDER, RULES, panel_queries
from tests.support.ports import free_port
from tests.support.requirements import find_prometheus
from tests.support.waiting import PATIENCE, until

pytestmark = [pytest.mark.peers, pytest.mark.prometheus]

ALERTS = [rule["alert"] for rule in yaml.safe_load(RULES.read_text())["groups"][0]["rules"]]
LED = {"up{@a}": "1x300", "grampus_has_leader{@a}": "1x300"}
CONDITION = 'grampus_condition_start_timestamp_seconds{@%s,kind="k",subject="s",severity="%s"}'
VOTERS = 'grampus_members{@a,role="voter"}'
EXPIRY = 'grampus_expiry_timestamp_seconds{@a,kind="certificate"}'
#: Series with a value for each minute, and the only alert that they ever fire. `@a` is a server.
CASES = {
    "all servers down": ({"up{@a}": "0x300", "up{@b}": "0x300"}, "Unreachable"),
    "no targets": ({}, "Unreachable"),
    "no leader": (LED | {"grampus_has_leader{@a}": "1 0x299"}, "NoLeader"),
    "an election": (LED | {"grampus_has_leader{@a}": "1 0 1x298", "up{@b}": "0x300"}, None),
    "an error": (LED | {CONDITION % ("a", "error"): "5x300"}, "HealthError"),
    "a warning": (LED | {CONDITION % ("a", "warning"): "5x300"}, "HealthWarning"),
    "a short condition": (LED | {CONDITION % ("a", "error"): "5 5 stale"}, None),
    "an outdated list": (
        LED | {"grampus_has_leader{@b}": "0x300", CONDITION % ("b", "error"): "5x300"}, None
    ),
    "two of three": (LED | {"grampus_can_lose{@a}": "0x300", VOTERS: "3x300"}, "NoSpareServer"),
    "a single node": (LED | {"grampus_can_lose{@a}": "0x300", VOTERS: "1x300"}, None),
    "elections": (LED | {"grampus_leader_changes_total{@a}": "0+1x300"}, "FrequentElections"),
    "a rolling restart": (LED | {"grampus_leader_changes_total{@a}": "1x20 1+1x5 6x200"}, None),
    "a filling disk": (LED | {"grampus_disk_free_bytes{@a}": "600-1x300"}, "DiskFillingUp"),
    "a large disk": (LED | {"grampus_disk_free_bytes{@a}": "60000-1x300"}, None),
    "an old certificate": (LED | {EXPIRY: "86400x300"}, "CertificateExpiring"),
    "a new certificate": (LED | {EXPIRY: "8640000x300"}, None),
}  # fmt: skip
SKIPPING = """
workflow: hung
schedule: {every: 1s, overlap: skip}
tasks: {t: {shell: sleep 3600, group: batch}}
"""


def promtool(*arguments, text=None):
    command = [find_prometheus("promtool"), *arguments]
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_rules_are_valid_and_each_has_a_case():
    promtool("check", "rules", RULES)
    assert {f"Grampus{alert}" for _, alert in CASES.values() if alert} == set(ALERTS)


@pytest.mark.parametrize("case", CASES)
def test_only_the_right_alert_fires(case, tmp_path):
    series, alert = CASES[case]
    inputs = []
    for name, values in series.items():
        for server in "ab":
            name = name.replace(f"@{server}", f'job="grampus",instance="{server}"')
        inputs.append({"series": name, "values": values})
    fired = {
        "expr": 'sum by (alertname) (max_over_time(ALERTS{alertstate="firing"}[5h]))',
        "eval_time": "5h",
        "exp_samples": [{"labels": f'{{alertname="Grampus{alert}"}}', "value": 1}] if alert else [],
    }
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [fired]}
    (tmp_path / "test.yaml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    promtool("test", "rules", tmp_path / "test.yaml")


@contextmanager
def prometheus(site, token):
    """Scrapes the cluster with the manual's configuration. Yields a function that runs a query."""
    manual = (FOLDER.parents[1] / "docs/operations/monitoring.md").read_text()
    config = yaml.safe_load(manual[manual.index("rule_files:") :].partition("```")[0])
    config["global"] = {"evaluation_interval": "1s"}
    config["scrape_configs"][0] |= {
        "scrape_interval": "3s",
        "static_configs": [{"targets": [site.address(name) for name in site.servers]}],
    }
    site.write("rules.yaml", RULES.read_text())
    site.write("grampus.token", token)
    site.write("ca.pem", (site.folder_of("a") / "tls/ca.pem").read_text())
    site.write("prometheus.yml", json.dumps(config))
    address = f"127.0.0.1:{free_port()}"
    command = [
        find_prometheus("prometheus"), "--config.file=prometheus.yml",
        "--storage.tsdb.path=series", f"--web.listen-address={address}",
    ]  # fmt: skip

    def query(text):
        text = text.replace("$job", "grampus").replace("$__rate_interval", "1m")
        with suppress(httpx.TransportError):
            url = f"http://{address}/api/v1/query"
            response = httpx.get(url, params={"query": text}, trust_env=False)
            if response.status_code != 503:
                assert response.is_success, response.text
                return response.json()["data"]["result"]
        return []

    with subprocess.Popen(command, cwd=site.folder) as process:
        try:
            yield query
        finally:
            process.kill()


@pytest.fixture
def site(tmp_path):
    site = Peers(tmp_path)
    try:
        site.assemble()
        site.wait_for_version()
        site.batch_worker("w").ready(pattern="ready w\n")
        yield site
    finally:
        site.end()


@pytest.mark.raft
@pytest.mark.timeout(900)
def test_panels_and_rules_follow_a_cluster_that_loses_its_servers(site):
    with site.client() as client:
        client.apply(site.write("hung.yaml", SKIPPING))
        client.users.add("anna", "admin")
        client.users.add("prometheus", "viewer", login=False)
        token = client.tokens.create("scrape", user="prometheus").token
    panels = dict(panel_queries())
    with prometheus(site, token) as query:

        def wait_for(text):
            return until(lambda: query(text), 2 * PATIENCE, every=0.5)

        wait_for(f"{panels['Servers that can fail']['expr']} == 1")
        first = site.settled(3).leader
        site.kill(first)
        wait_for(f'ALERTS{{alertname="GrampusHealthError",kind="server_down",subject="{first}"}}')
        wait_for('ALERTS{alertname="GrampusNoSpareServer"}')
        wait_for("max(grampus_leader_changes_total) > 1")
        for title, target in panel_queries():
            legend = target.get("legendFormat", "")
            for series in wait_for(target["expr"]):
                assert series["value"][1] != "NaN", title
                assert "{" not in legend or legend.strip("{}") in series["metric"], title
        for name in site.others(first):
            promtool("check", "metrics", text=scrape(site, name))

        second, last = site.others(first)
        site.kill(second)
        wait_for('ALERTS{alertname="GrampusNoLeader"}')
        wait_for(f"{panels['Servers that can fail']['expr']} == -1")
        site.kill(last)
        wait_for('ALERTS{alertname="GrampusUnreachable"}')
