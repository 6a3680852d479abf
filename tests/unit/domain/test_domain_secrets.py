"""Where definitions may use secrets and connections, and what they are told elsewhere."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from grampus.domain.secrets.secret import SecretNames
from grampus.domain.secrets.secret_names import secret_names
from grampus.domain.templates.references import References, TemplateError
from grampus.domain.templates.template import evaluate, references, render
from grampus.domain.workflow import Http, Python, Shell, Sql, Task
from grampus.sdk.loading.load import load
from grampus.sdk.loading.yaml.dump import dump
from grampus.sdk.loading.yaml.file import read_yaml
from grampus.tasks.secret_values import SecretValues

SCOPE = SecretValues(
    {"secrets.crm_token": "a 'token'", "connections.dw.url": "postgresql://db/dw"},
    {"secrets.crm_token": "/dev/shm/crm_token"},
).scope()


def problems(task: str) -> list[str]:
    """Returns the problems of a task `t` in a YAML file."""
    _, found = read_yaml(f"workflow: w\ntasks:\n  t: {task}\n", "w.yaml")
    return [str(problem) for problem in found]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("Bearer {{ secrets.crm_token }}", "Bearer a 'token'"),
        ("{{ secrets['crm_token'] }}", "a 'token'"),
        ("{{ secrets.crm_token | file }}", "/dev/shm/crm_token"),
        ("{{ secrets.crm_token | upper }}", "A 'TOKEN'"),
        ("{% if 1 %}{{ secrets.crm_token | file }}{% endif %}", "/dev/shm/crm_token"),
        ("{{ connections.dw.url }}?a=b", "postgresql://db/dw?a=b"),
    ],
)
def test_templates_get_the_values(text: str, value: str) -> None:
    assert render(text, SCOPE, quote=False) == value
    assert evaluate(text, SCOPE) == value


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{{ secret.x }}", "did you mean `secrets`?"),
        ("{{ connection.dw.url }}", "did you mean `connections`?"),
        ("{{ secrets.crm-token }}", "`-` is a minus: names in `secrets` have letters, digits"),
        ("{{ secrets['crm-token'] }}", "nothing in `secrets` is called 'crm-token'"),
        ("{{ secrets[params.x] }}", "write the name after `secrets.`: it cannot be computed"),
        ("{{ secrets.get('x') }}", "write secrets.NAME"),
        ("{{ secrets }}", "write secrets.NAME"),
        ("{{ secrets.x.y }}", "of `x` there is only the whole text"),
        ("{{ connections.dw }}", "such as connections.dw.url"),
        ("{{ params.x | file }}", "`| file` stands right after a secret"),
        ("{{ (secrets.x ~ 'y') | file }}", "`| file` stands right after a secret"),
    ],
)
def test_says_how_to_write_a_reference(text: str, expected: str) -> None:
    with pytest.raises(TemplateError) as caught:
        references(text)
    assert expected in str(caught.value)


def test_loop_variables_of_earlier_definitions_keep_their_meaning() -> None:
    text = "{% for secrets in params.rows %}{{ secrets.id }}{% endfor %}"
    assert references(text) == References(params=("rows",))
    assert render(text, {"params": {"rows": [{"id": 7}]}}, quote=False) == "7"
    task = Task("t", Shell(text), env={"A": text})
    assert secret_names(task) == SecretNames()


def test_finds_what_an_attempt_needs() -> None:
    env = {"A": "{{ secrets.b }}", "B": "{{ secrets.a | file }}", "C": "{{ params.secrets }}"}
    assert secret_names(Task("t", Python("m:f"), env=env, secrets=("c",))) == SecretNames(
        ("secrets.a", "secrets.b", "secrets.c"), ("secrets.a",)
    )
    assert secret_names(Task("t", Sql("{{ connections.dw.url }}", "SELECT 1"))).names == (
        "connections.dw.url",
    )
    assert secret_names(Task("t", Http("/x", connection="crm"))) == SecretNames(
        ("connections.crm.url",), (), ("connections.crm.header",)
    )


@pytest.mark.parametrize(
    "task",
    [
        '{shell: ./pull.sh, env: {TOKEN: "{{ secrets.a }}", KEY: "{{ secrets.b | file }}"}}',
        "{python: 'm:f', secrets: [a]}",
        "{sql: {connection: dw, statement: SELECT 1}}",
        "{http: {connection: crm, url: '/orders?day={{ tick.date }}', expect: [200, 404]}}",
        "{http: {connection: crm}}",
        '{http: {url: "https://x/{{ secrets.a }}", headers: {X: "{{ secrets.b }}"}, body: "{{ '
        'secrets.c }}"}}',
        '{http: {url: "https://x/", json: {token: "{{ secrets.a }}"}}}',
    ],
)
def test_definitions_with_secrets_survive_yaml(task: str) -> None:
    (declared,), found = read_yaml(f"workflow: w\ntasks:\n  t: {task}\n", "w.yaml")
    assert found == []
    (again,), found = read_yaml(dump(declared.workflow), "w.yaml")
    assert (again.workflow.content(), found) == (declared.workflow.content(), [])


@pytest.mark.parametrize(
    ("task", "expected"),
    [
        (
            '{shell: "curl -H {{ secrets.crm_token }}"}',
            '`env: {CRM_TOKEN: "{{ secrets.crm_token }}"}`, and in the command "$CRM_TOKEN"',
        ),
        (
            '{python: {call: "m:f", args: {token: "{{ secrets.crm_token }}"}}}',
            'Declare `secrets: [crm_token]`, and read grampus.context().secrets["crm_token"]',
        ),
        (
            '{python: {call: "m:f", args: {u: "{{ connections.dw.url }}"}}}',
            'read os.environ["DW_URL"] in the function',
        ),
        (
            '{sql: {connection: dw, statement: "SELECT :x", params: {x: "{{ secrets.x }}"}}}',
            "databases log their statements",
        ),
        ('{shell: ls, cwd: "{{ secrets.x }}"}', "it would be stored or shown"),
        ("{shell: ls, when: '{{ secrets.x == 1 }}'}", "servers evaluate it, and show its values"),
        ("{shell: ls, map: '{{ secrets.x }}'}", "servers evaluate it, and show its values"),
        ("{wait: {until: '{{ secrets.x }}'}}", "servers evaluate it, and show its values"),
        ('{notebook: {file: a.ipynb, params: {x: "{{ secrets.x }}"}}}', "stored or shown"),
        ("{shell: ls, secrets: [x]}", "write it into `env`"),
        ('{python: "m:f", secrets: [crm-token]}', "names with letters, digits and _"),
        ('{python: "m:f", secrets: [x, x]}', "named twice"),
        ('{python: "m:f", secrets: [connections.dw.url]}', "a task gets it by `env`"),
        ('{shell: ls, env: {A: "{secrets.x}"}}', "single braces"),
        ("{shell: ls, env: {A: {{ secrets.x }}}}", "put quotes around"),
        ("{sql: {connection: dw, url: 'x://', statement: SELECT 1}}", "either `url` or"),
        ("{sql: {conn_id: dw, statement: SELECT 1}}", "here it is `connection`"),
        ("{sql: {url: dw, statement: SELECT 1}}", "or `connection`: dw"),
        ("{http: {connection: crm, url: 'https://x/'}}", "`url` is a path below it"),
    ],
)
def test_says_what_to_write_where_a_secret_must_not_be(task: str, expected: str) -> None:
    assert expected in "\n".join(problems(task))


def test_the_condition_of_an_event_schedule_has_no_secret() -> None:
    where = "{{ event.token == secrets.x }}"
    text = (
        f"workflow: w\nschedule: {{event: hook/a, where: '{where}'}}\ntasks: {{t: {{shell: ls}}}}\n"
    )
    _, (problem,) = read_yaml(text, "w.yaml")
    assert "unknown name `secrets`: here are `event` and `tick`" in str(problem)


def test_a_param_has_no_secret_as_its_default() -> None:
    text = 'workflow: w\nparams: {p: "{{ secrets.x }}"}\ntasks: {t: {shell: ls}}\n'
    _, (problem,) = read_yaml(text, "w.yaml")
    assert "a default may use `tick` only" in str(problem)


@pytest.mark.parametrize(
    ("command", "is_noted"),
    [
        ("curl -H 'Authorization: Bearer $TOKEN' https://x.org", True),
        ("curl -H 'Authorization: Bearer ${TOKEN}' https://x.org", True),
        ('curl -H "Authorization: Bearer $TOKEN" https://x.org', False),
        ("curl -H 'X: $TOKENS' https://x.org", False),
        ("echo 'uses $TOKEN'; ./pull \"$TOKEN\"", False),
        ("ssh host 'echo $TOKEN'", False),
        ("bash -c 'echo $TOKEN'", False),
        ("./pull.py", False),
    ],
)
def test_a_variable_within_single_quotes_is_noted(
    tmp_path: Path, command: str, is_noted: bool
) -> None:
    task = {"shell": command, "env": {"TOKEN": "{{ secrets.crm_token }}"}}
    (tmp_path / "pull").touch()
    (tmp_path / "w.yaml").write_text(json.dumps({"workflow": "w", "tasks": {"t": task}}))
    (loaded,) = load(tmp_path / "w.yaml")
    notes = [str(note) for note in loaded.notes if "$TOKEN" in str(note)]
    assert [("use double quotes" in note) for note in notes] == [True] * is_noted


def test_a_python_task_gets_no_template(tmp_path: Path) -> None:
    (tmp_path / "w.py").write_text(
        "from grampus import task, workflow\n@task\ndef f(t): ...\n"
        "@workflow\ndef w(): f('{{ secrets.x }}'); f('${{ secrets.x }}')\n"
    )
    (loaded,) = load(tmp_path / "w.py")
    (note,) = loaded.notes
    assert "gets the text {{ secrets.x }} itself: declare its secrets" in str(note)


def test_secrets_belong_to_tasks() -> None:
    text = "workflow: w\nsecrets: [x]\ndefaults: {secrets: [x]}\nconnections: {dw: x}\n"
    _, found = read_yaml(f"{text}tasks: {{t: {{shell: ls}}}}\n", "w.yaml")
    top, connections, defaults = map(str, found)
    assert "w.yaml:2: secrets: a task names the secrets" in top
    assert "w.yaml:3: defaults.secrets: a task names the secrets" in defaults
    assert "grampus connection put NAME URL" in connections
