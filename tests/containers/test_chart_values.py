"""The chart either applies a value or rejects it."""

from __future__ import annotations

import base64
import socket
import subprocess
import tomllib

import pytest

from tests.containers.chart import render

pytestmark = [pytest.mark.peers, pytest.mark.kubernetes]


@pytest.fixture
def worker(tmp_path):
    """Returns a function that renders a values file, and returns the default group's container."""

    def worker(values):
        (tmp_path / "values.yaml").write_text(values)
        deployment = render(f"--values={tmp_path}/values.yaml")[
            "Deployment", "grampus-worker-default"
        ]
        return deployment["spec"]["template"]["spec"]["containers"][0]

    return worker


def test_variables_reach_tasks_as_they_were_written(worker):
    container = worker("""
        log: {format: json}
        workerDefaults:
          env: {LIMIT: 10485760, DEBUG: true, GRAMPUS_PASS_ENV: "AWS_*"}
        workers:
          default:
            env:
              DEBUG: false
              GRAMPUS_LOG_LEVEL: debug
              PASSWORD: {valueFrom: {secretKeyRef: {name: db, key: password}}}
    """)
    assert {each.pop("name"): each for each in container["env"]} == {
        "TMPDIR": {"value": "/data"},
        "GRAMPUS_LOG_FORMAT": {"value": "json"},
        "GRAMPUS_LOG_LEVEL": {"value": "debug"},
        "LIMIT": {"value": "10485760"},
        "DEBUG": {"value": "false"},
        "GRAMPUS_PASS_ENV": {"value": "AWS_*"},
        "PASSWORD": {"valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}},
    }
    passed = [part.partition("=")[2] for part in container["command"] if "--pass-env" in part]
    assert passed == ["DEBUG", "$(GRAMPUS_PASS_ENV)", "LIMIT", "PASSWORD"]


@pytest.mark.parametrize(
    ("group", "offers_all"),
    [
        ("{resources: {limits: {nvidia.com/gpu: 2}}}", True),
        ("{resources: {limits: {nvidia.com/gpu: '0'}}}", False),
        ("{resources: {limits: {nvidia.com/gpu: 2}}, env: {GRAMPUS_GPUS: none}}", False),
        ("{resources: {}}", False),
    ],
)
def test_a_worker_offers_the_gpus_of_its_pod(worker, group, offers_all):
    assert ("--gpus=all" in worker(f"workers: {{default: {group}}}")["command"]) == offers_all


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("replicaCount: 5", "replicaCount"),
        ("servers: {persistence: {size: 500Gi}}", "persistence"),
        ("servers: {maintenance: 'false'}", "maintenance"),
        ("servers: {env: [{name: A, value: b}]}", "env"),
        ("servers: {env: {A: {secretKeyRef: {name: a, key: b}}}}", "valueFrom"),
        ("workerDefaults: {hostNetwork: true}", "hostNetwork"),
        ("bucket: {secret: a, settings: {region: b}}", "not both"),
        ("servers: {serviceAccount: {name: a, annotations: {b: c}}}", "not both"),
        ("workers: {default: {drainSeconds: 2h}}", "drainSeconds"),
        ("workers: {default: {image: {repository: a, tag: b}}}", "image"),
        ("ingress: {hosts: {console: a.test}}", "console"),
        ("snapshots: {keep: 7}", "keep"),
    ],
)
def test_values_that_would_be_ignored_or_misread_are_rejected(worker, capfd, values, named):
    with pytest.raises(subprocess.CalledProcessError):
        worker(values)
    assert named in capfd.readouterr().err


def pod_of(objects, kind, name):
    return objects[kind, name]["spec"]["template"]["spec"]


def test_servers_get_their_bucket_and_an_account_for_it():
    objects = render(
        "--set=bucket.settings.instance_role=true,servers.serviceAccount.annotations.role=arn"
    )
    pod = pod_of(objects, "StatefulSet", "grampus")
    assert objects["ServiceAccount", pod["serviceAccountName"]]["metadata"]["annotations"]
    assert "serviceAccountName" not in pod_of(objects, "Deployment", "grampus-worker-default")
    (container,) = pod["containers"]
    env = {each["name"]: each.get("value") for each in container["env"]}
    folder, _, key = env["GRAMPUS_BUCKET_CREDENTIALS"].rpartition("/")
    (mount,) = (each for each in container["volumeMounts"] if each["mountPath"] == folder)
    (volume,) = (each for each in pod["volumes"] if each["name"] == mount["name"])
    content = base64.b64decode(objects["Secret", volume["secret"]["secretName"]]["data"][key])
    assert tomllib.loads(content.decode()) == {"instance_role": True}


def test_a_group_can_bring_its_own_shared_memory(worker):
    def shared_memory(container):
        return [each["name"] for each in container["volumeMounts"] if "shm" in each["mountPath"]]

    assert shared_memory(worker("{}")) == ["shared-memory"]
    own = "workers: {default: {volumeMounts: [{name: own, mountPath: /dev/shm/}]}}"
    assert shared_memory(worker(own)) == ["own"]


@pytest.mark.parametrize("log", ["file", "socket", "missing/file"])
def test_the_hook_waits_whether_or_not_it_can_open_the_log(tmp_path, monkeypatch, log):
    (server,) = render()["StatefulSet", "grampus"]["spec"]["template"]["spec"]["containers"]
    *shell, script = server["lifecycle"]["preStop"]["exec"]["command"]
    monkeypatch.chdir(tmp_path)
    (tmp_path / "file").write_text("started\n")
    with socket.socket(socket.AF_UNIX) as journal:
        journal.bind("socket")
    stand_in = 'grampus() { echo "$2" >&2; exit 7; }\n'
    assert subprocess.call([*shell, stand_in + script.replace("/proc/1/fd/2", log)]) == 7
    if log == "file":
        assert (tmp_path / "file").read_text() == "started\nwait-to-stop\n"
