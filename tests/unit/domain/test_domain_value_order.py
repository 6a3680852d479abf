"""A stored definition keeps the order of the user's dicts, and sorts everything else."""

import msgspec
import pytest

from grampus.domain.workflow import read_workflow
from grampus.sdk.loading.load import load

VALUE, STORED = "{z: 1, a: [{y: 2, b: 3}]}", b'{"z":1,"a":[{"y":2,"b":3}]}'
IDLE = "tasks: {t: {sleep: 1}}"
REQUIRED = f"params: {{p: {{type: json}}}}\n{IDLE}"


def read(folder, text):
    (folder / "steps.py").write_text("def named(z=0, a=0): ...\ndef any_names(**given): ...\n")
    (folder / "w.yaml").write_text(text.replace("VALUE", VALUE))
    return load(folder / "w.yaml")[0].workflow


@pytest.mark.parametrize(
    "text",
    [
        f"params: {{p: {{type: json, default: VALUE}}}}\n{IDLE}",
        f"schedule: {{every: 1h, params: {{p: VALUE}}}}\n{REQUIRED}",
        f"schedule: {{s: {{every: 1h, params: {{p: VALUE}}}}}}\n{REQUIRED}",
        "tasks: {t: {python: {call: 'steps:named', args: {z: VALUE}}}}",
        "tasks: {t: {python: {call: 'steps:any_names', args: VALUE}}}",
        "tasks: {t: {shell: 'echo {{ item }}', map: [VALUE]}}",
        "tasks: {t: {http: {url: 'http://localhost', method: POST, json: VALUE}}}",
        "tasks: {t: {sql: {url: 'sqlite://', statement: 'SELECT :p', params: {p: VALUE}}}}",
        "tasks: {t: {notebook: {path: a.ipynb, params: {p: VALUE}}}}",
        "tasks: {t: {workflow: {name: other, params: {p: VALUE}}}}",
        "tasks: {t: {score: {model: m, in: /a.csv, out: /b, params: {p: VALUE}}}}",
        "tasks: {t: {approve: {text: ok, fields: {p: {type: json, default: VALUE}}}}}",
    ],
)
def test_values_keep_their_order(tmp_path, text):
    content = read(tmp_path, f"workflow: w\n{text}").content()
    assert STORED in content
    assert read_workflow(content).content() == content


def test_the_names_of_settings_stay_sorted(tmp_path):
    text = """
workflow: w
tasks:
  call: {python: {call: 'steps:named', args: {z: [1], a: {}}}, env: {Z: z, A: a}}
  get: {http: {url: 'http://localhost', headers: {Z: z, A: a}}}
  ask: {sql: {url: 'sqlite://', statement: 'SELECT :z, :a', params: {z: 1, a: 2}}}
"""
    workflow = read(tmp_path, text)
    assert workflow.content() == msgspec.json.encode(workflow, order="sorted")
