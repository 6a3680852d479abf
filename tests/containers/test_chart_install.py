"""Installs the chart on a real API server, which runs in a network namespace of its own."""

from __future__ import annotations

import contextlib
import json
import secrets
import subprocess

import pytest

from tests.containers.chart import CHART, PROGRAMS, VALUES, render
from tests.containers.image import run
from tests.promises.releases import NEWEST
from tests.support.processes.lan import Lan
from tests.support.waiting import until

pytestmark = [pytest.mark.peers, pytest.mark.kubernetes, pytest.mark.timeout(600)]


@pytest.fixture
def call(tmp_path):
    """Yields a function that runs kubectl or helm against the API server."""
    token = secrets.token_hex(16)
    (tmp_path / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    (tmp_path / "sa.key").write_text(run("openssl", "genrsa", "2048"))
    cluster = {"server": "https://127.0.0.1:6443", "certificate-authority": "certs/apiserver.crt"}
    config = {
        "clusters": [{"name": "t", "cluster": cluster}],
        "users": [{"name": "t", "user": {"token": token}}],
        "contexts": [{"name": "t", "context": {"cluster": "t", "user": "t", "namespace": "team"}}],
        "current-context": "t",
    }
    (tmp_path / "config").write_text(json.dumps(config))
    with contextlib.ExitStack() as stack:
        lan = stack.enter_context(contextlib.closing(Lan("k")))

        def command(line):
            program, *arguments = line.split()
            env = ["env", "-i", f"HOME={tmp_path}", f"KUBECONFIG={tmp_path}/config"]
            return ["ip", "netns", "exec", lan.space("k"), *env, PROGRAMS / program, *arguments]

        def call(line, given=None, check=True):
            text = json.dumps(given)
            done = subprocess.run(command(line), input=text, capture_output=True, text=True)
            assert not (check and done.returncode), done.stderr
            return done

        api_server = (
            "kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs"
            f" --bind-address 127.0.0.1 --advertise-address {lan.hosts['k']}"
            " --service-cluster-ip-range 10.96.0.0/24 --token-auth-file tokens.csv"
            " --service-account-key-file sa.key --service-account-signing-key-file sa.key"
            " --service-account-issuer https://test.invalid"
        )
        log = stack.enter_context((tmp_path / "servers.log").open("w"))
        for line in ("etcd", api_server):
            process = stack.enter_context(subprocess.Popen(command(line), cwd=tmp_path, stderr=log))
            stack.callback(process.kill)

        def is_ready():
            assert process.poll() is None, (tmp_path / "servers.log").read_text()[-2000:]
            return call("kubectl get --raw /readyz", check=False).stdout == "ok"

        until(is_ready, 180, 2.0)
        yield call


def test_the_chart_installs_under_restricted_pod_security_and_keeps_its_secrets(call):
    call("kubectl create namespace team")
    call("kubectl label namespace team pod-security.kubernetes.io/enforce=restricted")
    call("kubectl create serviceaccount default")
    assert "violates PodSecurity" in call("kubectl run plain --image x", check=False).stderr
    call(f"helm install grampus {CHART} --set {VALUES},ingress.hosts.api=grampus.test")

    # No controller runs here, so the test creates the pods.
    owners = json.loads(call("kubectl get statefulset,deployment,cronjob -o json").stdout)["items"]
    assert len(owners) == 3
    for owner in owners:
        spec = owner["spec"].get("jobTemplate", owner)["spec"]["template"]["spec"]
        if owner["kind"] == "StatefulSet":
            spec["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "p"}, "spec": spec}
        call("kubectl create -f -", pod)

    def read_secrets():
        found = json.loads(
            call("kubectl get secret grampus-cluster grampus-workers -o json").stdout
        )
        return {key: value for each in found["items"] for key, value in each["data"].items()}

    before = read_secrets()
    changes = "workers.gpu.replicas=0,servers.maintenance=true"
    call(f"helm upgrade grampus {CHART} --reuse-values --set {changes}")
    after = read_secrets()
    assert after.pop("gpu") not in before.values()
    assert after == before

    larger = f"helm upgrade grampus {CHART} --reuse-values --set servers.storage=50Gi"
    assert "--cascade=orphan" in call(larger, check=False).stderr
    call("kubectl delete statefulset grampus")  # Without a controller, no pod depends on it.
    call(larger)


def test_a_release_of_the_previous_chart_upgrades_with_its_values(call, tmp_path):
    run("git", "-C", CHART.parents[1], "archive", "-o", tmp_path / "old.tar", NEWEST, "deploy")
    run("tar", "-xf", tmp_path / "old.tar", "-C", tmp_path)
    call("kubectl create namespace team")
    call(f"helm install grampus {tmp_path}/deploy/chart --set {VALUES}")
    call(f"helm upgrade grampus {CHART} --reuse-values")
    pod = json.loads(call("kubectl get statefulset grampus -o json").stdout)["spec"]["template"]
    assert pod["spec"]["securityContext"]["runAsUser"] == 10001
    assert "preStop" in pod["spec"]["containers"][0]["lifecycle"]


def test_keda_takes_over_the_number_of_replicas():
    objects = render("--set", "workers.gpu.maxReplicas=9,workers.gpu.apiSecret=api")
    assert "replicas" not in objects["Deployment", "grampus-worker-gpu"]["spec"]
    (trigger,) = objects["ScaledObject", "grampus-worker-gpu"]["spec"]["triggers"]
    assert trigger["metadata"]["url"] == "https://grampus-api.team.svc:8470/api/v1/demand/gpu"
    references = objects["TriggerAuthentication", "grampus-worker-gpu"]["spec"]["secretTargetRef"]
    sources = {each["parameter"]: (each["name"], each["key"]) for each in references}
    assert "tls" in trigger["metadata"]["authModes"].split(",")
    for name, key in (sources["cert"], sources["key"]):
        assert objects["Secret", name]["data"][key]
