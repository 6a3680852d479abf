"""The chart either applies a value or rejects it."""

from __future__ import annotations

import subprocess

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
        workerDefaults:
          env: {LIMIT: 10485760, DEBUG: true, GRAMPUS_PASS_ENV: "AWS_*"}
        workers:
          default:
            env:
              DEBUG: false
              PASSWORD: {valueFrom: {secretKeyRef: {name: db, key: password}}}
    """)
    assert {each.pop("name"): each for each in container["env"]} == {
        "TMPDIR": {"value": "/data"},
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
        ("workerDefaults: {affinity: {}}", "affinity"),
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
