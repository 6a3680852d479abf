"""Files of the first release make the same bytes today: no new version of a workflow, and nothing
that a server of that release cannot read. The bytes were written by commit 373c609."""

from __future__ import annotations

import datetime
import hashlib
from typing import Any

from grampus import sleep, workflow
from grampus.domain.required_version import required_apply_version
from grampus.domain.workflow import Workflow
from grampus.sdk.loading.yaml.file import read_yaml
from tests.promises.team import PROJECT

YAML = """\
workflow: old
params:
  a:
  b: {type: int}
  c: {type: float, default: 1}
  d: true
  e: {type: date, default: "{{ tick.date }}", description: When.}
  f: [x, 1]
  g: {type: json, default: null}
  h: {type: json, default: {a: [1.5]}}
  i: {type: bool, default: yes}
tasks: {sleep: {sleep: 1}}
"""
TASKS = b'"tasks":[{"action":{"duration":1000,"type":"sleep"},"name":"sleep"}]}'


@workflow
def old(
    a: str,
    b: int,
    c: float = 1,
    d: bool = True,
    e: datetime.date = datetime.date(2026, 1, 2),
    f: list[str] = ["x"],  # noqa: B006
    g: dict[str, Any] | None = None,
    h: Any = 3,
    i=2.5,  # type: ignore[no-untyped-def]
    j=None,  # type: ignore[no-untyped-def]
    k: list[Any] = [1, "2"],  # noqa: B006
    m: dict[str, Any] = {"a": 1},  # noqa: B006
) -> None:
    sleep(1)


def same(found: Workflow, content: bytes) -> None:
    assert found.content() == content + TASKS
    assert required_apply_version(found) == 1


def test_params_of_python_have_the_bytes_of_the_first_release() -> None:
    same(
        old.trace().workflow,
        b'{"name":"old","params":[{"name":"a","required":true},'
        b'{"name":"b","required":true,"type":"int"},{"default":1,"name":"c","type":"float"},'
        b'{"default":true,"name":"d","type":"bool"},'
        b'{"default":"2026-01-02","name":"e","type":"date"},'
        b'{"default":["x"],"name":"f","type":"list"},{"name":"g","type":"json"},'
        b'{"default":3,"name":"h","type":"json"},{"default":2.5,"name":"i","type":"float"},'
        b'{"name":"j","type":"json"},{"default":[1,"2"],"name":"k","type":"list"},'
        b'{"default":{"a":1},"name":"m","type":"json"}],',
    )


def test_params_of_yaml_have_the_bytes_of_the_first_release() -> None:
    (declared,), problems = read_yaml(YAML, "old.yaml")
    assert problems == []
    same(
        declared.workflow,
        b'{"name":"old","params":[{"name":"a","required":true},'
        b'{"name":"b","required":true,"type":"int"},{"default":1,"name":"c","type":"float"},'
        b'{"default":true,"name":"d","type":"bool"},'
        b'{"default":"{{ tick.date }}","description":"When.","name":"e","type":"date"},'
        b'{"default":["x",1],"name":"f","type":"list"},{"name":"g","type":"json"},'
        b'{"default":{"a":[1.5]},"name":"h","type":"json"},'
        b'{"default":true,"name":"i","type":"bool"}],',
    )


VERSION_8 = f"""{PROJECT}
---
workflow: gpu
params: {{options: {{type: dict, default: {{a: 1, b: 2}}}}}}
tasks:
  train:
    shell: python train.py
    image: example.org/train:7
    mounts: ["/data:ro"]
    resources: {{gpu: 1, memory: 32G}}
    checkpoints: true
    env: {{Z: "1", A: "2"}}
  report: {{shell: "true", when: "{{{{ tasks.train.output.loss < 1 }}}}"}}
"""


def test_features_of_version_8_have_the_bytes_of_their_release() -> None:
    """Commit ce5ea6d computed the checksums."""
    declared, problems = read_yaml(VERSION_8, "flows.yaml")
    assert problems == []
    sums = [hashlib.sha256(each.workflow.content()).hexdigest()[:16] for each in declared]
    assert sums == ["ff70663fc2260b91", "604bce22932f0b9a"]
    assert [required_apply_version(each.workflow) for each in declared] == [8, 8]
