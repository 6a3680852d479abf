"""The files of a new project."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path
from urllib.parse import urlsplit

from grampus.sdk.checkout.git import (
    current_branch,
    default_branch,
    find_repository,
    remote_url,
)
from grampus.sdk.loading.yaml.schema import workflow_schema
from grampus.system.portable import relative_name
from grampus.system.project_root import PROJECT_FILE

SCHEMA_FILE = ".vscode/grampus.schema.json"
EDITOR_SETTINGS = ".vscode/settings.json"
_PROJECT = """\
# This folder is the root of a Grampus project. To publish it: grampus deploy
project: %(name)s

# Grampus imports every Python file in these folders, and reads their YAML workflows.
workflows: %(workflows)s

# Paths that are neither searched nor sent to workers:
# exclude: [drafts, dbt/target]

# Folders in which tasks may leave files that nobody needs:
# scratch: [.cache, logs]

# pools:
#   warehouse: 3

# alerts:
#   - {on: [failed, recovered], to: team}
"""
_WORKFLOW = '''\
from datetime import date

from grampus import task, template, workflow

from %(package)s.money import format_cents

# Each run fills this in with its own date.
RUN_DATE = template("{{ tick.date }}")


@task
def extract(day: date) -> list[dict]:
    """Replace this with a query or a call to an API."""
    return [{"day": str(day), "cents": cents} for cents in (1250, 899, 4100)]


@task
def summarize(rows: list[dict]) -> str:
    total = format_cents(sum(row["cents"] for row in rows))
    print(f"{len(rows)} orders, {total}")
    return total


# To run it every morning: @workflow(schedule="0 6 * * *")
@workflow
def orders(day: date = RUN_DATE):
    """Adds up the orders of a day."""
    return summarize(extract(day))
'''
_SHARED = '''\
def format_cents(cents: int) -> str:
    """Every workflow of the project can import this."""
    return f"${cents / 100:,.2f}"
'''
_TEST = """\
from workflows.orders import orders


def test_orders_are_added_up():
    run = orders.local(tick="2026-01-15")
    assert run.outputs["extract"][0]["day"] == "2026-01-15"
    assert run.outputs["summarize"] == "$62.49"
"""
_CONFTEST = "# This file makes pytest import modules from the project's root, as Grampus does.\n"
#: With an `__init__.py`, workflows could no longer import the modules beside them by name.
_STUB = "# This file tells mypy that the modules here are named workflows.*, as in the tests.\n"
_AGENTS = """\
# Working on this project

This is a Grampus project. Its API differs from Prefect's and Airflow's, so read the manual before
you write a workflow. It is installed as Markdown: the last line of `grampus --help` is its folder.

| For | Read |
|---|---|
| Complete programs for common needs | `start/how-do-i.md` |
| What a workflow function can contain | `workflows/python.md`, `workflows/dynamic.md` |
| Params, and data between tasks | `workflows/params.md`, `workflows/data.md` |
| Schedules, events and waits | `scheduling/schedules.md`, `workflows/sensors.md` |
| Data that lasts from run to run | `data/datasets.md`, `data/partitions.md` |
| Training and serving | `training/submit.md`, `serving/serving.md` |
| Every option | `reference/python.md`, `reference/workflow-file.md`, `reference/commands.md` |
| All other pages | `index.md` |

A `@workflow` function runs once, when you publish it, and its calls of tasks return placeholders.
To use `if` or `for` on results, write `@workflow(dynamic=True)`. Each task has its own folder, so
return what the next one needs.

In `reads`, each date must name its own partitions, as in `sales/day={{ tick.date }}`, or say that
today's data suits any date, as in `regions@latest`. To run a date by hand, pass `--tick`.

## Check a change
1. `grampus workflow validate .` finds mistakes, and needs no node.
2. `my_workflow.local()` runs it in a test: see `workflows/testing.md`.
3. `grampus run start FILE --trial --wait` runs it on a node (`grampus up`) without publishing it.
4. `grampus run explain last` says why a run waits or failed. `grampus run logs last` has its logs.

**`grampus run start FILE` without `--trial` publishes the file,** including its schedule.
`grampus deploy` publishes the whole project, and `--dry-run` shows what that would change.
"""
_JOB = """\
# Tests every change, shows the plan of a pull request, and deploys %(branch)s.
# In the settings of the repository, under "Secrets and variables", add:
#   GRAMPUS_SERVER      variable: the address of your server, such as https://grampus.example.org:8470
#   GRAMPUS_CA_PEM      variable: its tls/ca.pem, unless its certificate is publicly trusted
%(more)s#   GRAMPUS_TOKEN       secret of the environment "production": a token with the role author
#     (a private repository on GitHub Free has no environments: use a repository secret)
#   GRAMPUS_PLAN_TOKEN  secret: a token of the same user that can only plan, created with
#     --only getSource,planDeployment,hasBundle,putBundle,getWorkflow,listBundleFiles
name: grampus %(name)s
on:
  pull_request:
  push:
    branches: [%(branch)s]
permissions:
  contents: read
concurrency: grampus-%(name)s-${{ github.ref }}
defaults:
  run:
    working-directory: %(folder)s
env:
  # How pip installs the Grampus that your servers run, such as git+URL@REF.
  GRAMPUS_PACKAGE: %(requirement)s
  GRAMPUS_SERVER: ${{ vars.GRAMPUS_SERVER }}
  CA_PEM: ${{ vars.GRAMPUS_CA_PEM }}
jobs:
  check:
    runs-on: ubuntu-latest
    steps:
%(install)s
      - run: grampus workflow validate .
%(test)s      - name: Plan
        if: github.event_name == 'pull_request' && env.GRAMPUS_TOKEN != ''
        run: grampus deploy --prune --dry-run
        env:
          GRAMPUS_TOKEN: ${{ secrets.GRAMPUS_PLAN_TOKEN }}
  deploy:
    if: github.event_name == 'push' && vars.GRAMPUS_SERVER != ''
    needs: check
    runs-on: ubuntu-latest
    environment: production
    steps:
%(install)s
      - run: grampus deploy --prune
        env:
          GRAMPUS_TOKEN: ${{ secrets.GRAMPUS_TOKEN }}
"""
_INSTALL = """\
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # With the history, Grampus can tell which of two commits is newer.
          submodules: recursive
          lfs: true
      - uses: actions/setup-python@v5
        with:
          python-version: "%(python)s"
      - name: Install
        run: |
%(commands)s
          echo "$VIRTUAL_ENV/bin" >> "$GITHUB_PATH"
          if [ -n "$CA_PEM" ]; then
            echo "$CA_PEM" > "$RUNNER_TEMP/ca.pem"
            echo "GRAMPUS_CA=$RUNNER_TEMP/ca.pem" >> "$GITHUB_ENV"
          fi"""
#: These work in any CI system, and keep working when the project gets a lock file.
_COMMANDS = (
    "pip install uv && uv venv --seed && . .venv/bin/activate",
    "if [ -f uv.lock ]; then uv sync --locked --inexact",
    "elif [ -f requirements.txt ]; then pip install -r requirements.txt",
    "elif grep -qsx '.project.' pyproject.toml; then uv pip install -r pyproject.toml; fi",
    'pip install "${GRAMPUS_PACKAGE:?set this variable to git+URL@REF of Grampus}"',
)
_GITLAB_JOB = """\
# Tests every change, shows the plan of a merge request, and deploys the default branch.
# Under Settings > CI/CD > Variables, add:
#   GRAMPUS_SERVER      the address of your server, such as https://grampus.example.org:8470
#   GRAMPUS_CA          type File: its tls/ca.pem, unless its certificate is publicly trusted
#   GRAMPUS_PACKAGE     what pip installs as Grampus, such as git+URL@REF
#   GRAMPUS_TOKEN       protected and masked: a token with the role author
#   GRAMPUS_PLAN_TOKEN  masked: a token of the same user that can only plan, created with
#     --only getSource,planDeployment,hasBundle,putBundle,getWorkflow,listBundleFiles
.grampus-%(name)s:
  image: python:%(python)s
  variables:
    GIT_DEPTH: "0"  # With the history, Grampus can tell which of two commits is newer.
    GIT_SUBMODULE_STRATEGY: recursive
  before_script:
    - |
          cd %(folder)s
%(commands)s
check-%(name)s:
  extends: .grampus-%(name)s
  rules:
    - if: $CI_MERGE_REQUEST_IID || $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - grampus workflow validate .
%(test)s    - |
      if [ -n "$CI_MERGE_REQUEST_IID" ] && [ -n "$GRAMPUS_PLAN_TOKEN" ]; then
        GRAMPUS_TOKEN="$GRAMPUS_PLAN_TOKEN" grampus deploy --prune --dry-run
      fi
deploy-%(name)s:
  extends: .grampus-%(name)s
  stage: deploy
  resource_group: grampus-%(name)s
  rules:
    - if: $GRAMPUS_SERVER && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - grampus deploy --prune
"""


def project_files(
    root: Path,
    name: str,
    *,
    with_example: bool,
    workflows: Sequence[str] = ("workflows",),
) -> dict[Path, str]:
    """Returns the text of each file. The CI job belongs at the top of the repository."""
    top = find_repository(root) or root
    branch = default_branch(top) or ("master" if current_branch(top) == "master" else "main")
    values = {
        "name": name, "branch": json.dumps(branch), "python": _python_version(root, top),
        "workflows": json.dumps(list(workflows), ensure_ascii=False),
        "commands": "\n".join(f"          {line}" for line in _COMMANDS),
        "requirement": _requirement(), "folder": json.dumps(relative_name(root, top)),
        "test": "      - run: pip install pytest && pytest\n" * with_example,
        # A module of the user's with that name would hide the package, or lack the function.
        "package": "example_shared" if _has_other_shared(root) else "shared",
    }  # fmt: skip
    values["install"] = _INSTALL % values
    line = "#   GRAMPUS_PACKAGE     variable: what pip installs as Grampus, such as git+URL@REF\n"
    values["more"] = line * ("vars." in values["requirement"])
    files = {root / PROJECT_FILE: _PROJECT % values, root / "AGENTS.md": _AGENTS % values}
    if with_example:
        files |= {
            root / "workflows/orders.py": _WORKFLOW % values,
            root / "workflows/__init__.pyi": _STUB,
            root / values["package"] / "__init__.py": "",
            root / values["package"] / "money.py": _SHARED,
            root / "tests/test_orders.py": _TEST,
            root / "conftest.py": _CONFTEST,
        }
    job = "grampus.yml" if top == root else f"grampus-{name}.yml"
    pipeline = top / ".gitlab-ci.yml"
    if pipeline.is_file() or re.match(r"(\w+://)?([^/]*@)?[^/:]*gitlab", remote_url(top)):
        values["test"] = "    - pip install pytest && pytest\n" if with_example else ""
        is_taken = pipeline.is_file() and f".grampus-{name}:".encode() not in pipeline.read_bytes()
        files[top / ".gitlab" / job if is_taken else pipeline] = _GITLAB_JOB % values
    else:
        files[top / ".github/workflows" / job] = _JOB % values
    files[root / SCHEMA_FILE] = json.dumps(workflow_schema(), indent=2) + "\n"
    globs = [
        x if (root / x).is_file() else f"{x}/**/*.{end}"
        for x in workflows
        for end in ("yaml", "yml")
    ]
    settings = {"yaml.schemas": {f"./{SCHEMA_FILE}": sorted(set(globs))}}
    files[root / EDITOR_SETTINGS] = json.dumps(settings, indent=2) + "\n"
    files[root / ".gitignore"] = (
        "__pycache__/\n.pytest_cache/\n.venv/\n"
        "# Tasks don't get this file either. Store their passwords with `grampus secret put`.\n"
        ".env\n"
    )
    return files


def _python_version(root: Path, top: Path) -> str:
    """Returns the version in `.python-version`, or else that of this Python."""
    for folder in (root, top):
        with suppress(OSError, ValueError):
            if found := re.search(r"3\.\d+", (folder / ".python-version").read_text()):
                return found[0]
    return f"{sys.version_info.major}.{sys.version_info.minor}"


def _has_other_shared(root: Path) -> bool:
    money = root / "shared/money.py"
    if money.is_file():
        return money.read_bytes() != _SHARED.encode()
    return (root / "shared.py").exists() or (root / "shared").is_file()


def _requirement() -> str:
    """Returns what CI installs: the commit that this Grampus was installed from, if it is known."""
    with suppress(PackageNotFoundError, ValueError, KeyError, TypeError):
        origin = json.loads(distribution("grampus").read_text("direct_url.json") or "")
        text = f"git+{origin['url']}@{origin['vcs_info']['commit_id']}"
        url = urlsplit(origin["url"])
        if url.scheme == "https" and url.username is None and re.fullmatch(r"[\w+:/.@~-]+", text):
            return text
    return "${{ vars.GRAMPUS_PACKAGE }}"
