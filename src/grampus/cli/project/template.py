"""The files of a new project."""

from __future__ import annotations

import json
import os
import re
from contextlib import suppress
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path
from urllib.parse import urlsplit

from grampus.sdk.loading.project.git import current_branch, default_branch, find_repository
from grampus.system.project_root import PROJECT_FILE

_PROJECT = """\
# This folder is the root of a Grampus project. To publish it: grampus deploy
project: %(name)s

# Workflows and services are found in all subfolders. To search only some:
# workflows: [workflows, services]

# Paths that are neither searched nor sent to workers:
# exclude: [drafts, dbt/target]

# pools:
#   warehouse: 3

# alerts:
#   - {on: [failed, recovered], to: team}
"""
_WORKFLOW = '''\
from datetime import date

from grampus import task, workflow

from %(package)s.money import format_cents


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
def orders(day: date = "{{ tick.date }}"):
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
_JOB = """\
# Tests every change, shows the plan of a pull request, and deploys %(branch)s.
# In the settings of the repository, under "Secrets and variables", add:
#   GRAMPUS_SERVER      variable: the address of your server, such as https://grampus.example.org:8470
#   GRAMPUS_CA_PEM      variable: its tls/ca.pem, unless its certificate is publicly trusted
%(more)s#   GRAMPUS_TOKEN       secret of the environment "production": a token with the role author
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
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - name: Install
        run: |
          pip install "${GRAMPUS_PACKAGE:?set this variable to git+URL@REF of Grampus}"
          if [ -f requirements.txt ]; then pip install -r requirements.txt; fi
          if [ -n "$CA_PEM" ]; then
            echo "$CA_PEM" > "$RUNNER_TEMP/ca.pem"
            echo "GRAMPUS_CA=$RUNNER_TEMP/ca.pem" >> "$GITHUB_ENV"
          fi"""


def project_files(root: Path, name: str, *, with_example: bool) -> dict[Path, str]:
    """Returns the text of each file. The CI job belongs at the top of the repository."""
    top = find_repository(root) or root
    branch = default_branch(top) or ("master" if current_branch(top) == "master" else "main")
    values = {
        "name": name, "branch": json.dumps(branch), "install": _INSTALL,
        "requirement": _requirement(), "folder": json.dumps(os.path.relpath(root, top)),
        "test": "      - run: pip install pytest && pytest\n" * with_example,
        # A module of the user's with that name would hide the package, or lack the function.
        "package": "example_shared" if _has_other_shared(root) else "shared",
    }  # fmt: skip
    line = "#   GRAMPUS_PACKAGE     variable: what pip installs as Grampus, such as git+URL@REF\n"
    values["more"] = line * ("vars." in values["requirement"])
    files = {root / PROJECT_FILE: _PROJECT % values}
    if with_example:
        files |= {
            root / "workflows/orders.py": _WORKFLOW % values,
            root / values["package"] / "__init__.py": "",
            root / values["package"] / "money.py": _SHARED,
            root / "tests/test_orders.py": _TEST,
            root / "conftest.py": _CONFTEST,
        }
    job = "grampus.yml" if top == root else f"grampus-{name}.yml"
    files[top / ".github/workflows" / job] = _JOB % values
    files[root / ".gitignore"] = "__pycache__/\n.pytest_cache/\n.venv/\n"
    return files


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
