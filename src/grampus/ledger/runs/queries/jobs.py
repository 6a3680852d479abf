"""Reads jobs: their commands, who submitted them, and which are the newest."""

from __future__ import annotations

from collections import Counter

from grampus.domain.access.visible import Visible
from grampus.domain.secrets.named_values import hide_arguments, is_secret
from grampus.domain.secrets.url_passwords import HIDDEN, hide_passwords
from grampus.domain.training.job_command import job_command, job_variables
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.views import JobView
from grampus.storage.sqlite import Database

#: The newest jobs are searched among so many runs of so many names, those used last.
MAX_NAMES, MAX_RUNS_OF_NAME = 50, 20
#: How many are listed of one person, and how many definitions are read for all people.
MAX_JOBS_OF_USER, MAX_JOBS = 6, 60
#: A longer command is cut, and so are its variables.
MAX_COMMAND, MAX_VARIABLES = 500, 200

_SUBMITTER = """
coalesce((SELECT json_extract(CAST(data AS TEXT), '$.by') FROM event
    WHERE event.run = {run} ORDER BY revision LIMIT 1), '')
"""
_NAMES = """
SELECT (SELECT max(seq) FROM run WHERE run.workflow = workflow.name), name
FROM workflow WHERE numbered > 0 AND instr(name, '.') = 0 AND {only}
"""
_TRIALS = f"""
SELECT seq, id, workflow, version, {_SUBMITTER.format(run="candidate.id")}
FROM (SELECT seq, id, workflow, version FROM run WHERE workflow = ? AND {{only}}
    ORDER BY seq DESC LIMIT ?) candidate
WHERE (SELECT trial FROM workflow_version v
    WHERE v.name = candidate.workflow AND v.version = candidate.version)
"""


def read_job(
    db: Database, graphs: GraphCache, run: str, workflow: str, version: int
) -> JobView | None:
    """Returns the job that a trial is, or None."""
    graph = graphs.get(db, workflow, version)
    if graph is None or not (command := _shown_command(graph.workflow)):
        return None
    sql = f"SELECT {_SUBMITTER.format(run='run.id')} FROM run WHERE id = ?"
    return JobView(command, db.value(sql, (run,)) or "")


def newest_jobs(db: Database, graphs: GraphCache, visible: Visible) -> list[str]:
    """Returns the IDs of each person's newest jobs, newest first. The effort grows with the number
    of names that have had trials, not with the number of runs."""
    names = [row for row in db.query(_NAMES.format(only=visible.sql("name"))) if row[0]]
    trials = [
        row
        for _, name in sorted(names, reverse=True)[:MAX_NAMES]
        for row in db.query(_TRIALS.format(only=visible.run_sql()), (name, MAX_RUNS_OF_NAME))
    ]
    found, listed, examined = [], Counter[str](), 0
    for _, run, workflow, version, user in sorted(trials, reverse=True):
        if examined < MAX_JOBS and listed[user] < MAX_JOBS_OF_USER:
            examined += 1
            if (graph := graphs.get(db, workflow, version)) and job_command(graph.workflow):
                listed[user] += 1
                found.append(run)
    return found


def _shown_command(workflow: Workflow) -> str:
    """Returns the command after its variables, as in a shell, without what looks like a secret."""
    command = hide_arguments(_cut(hide_passwords(job_command(workflow)), MAX_COMMAND))
    variables = " ".join(
        f"{name}={HIDDEN if is_secret(name, text) else hide_passwords(text)}"
        for name, text in job_variables(workflow).items()
    )
    return f"{_cut(variables, MAX_VARIABLES)} {command}".lstrip()


def _cut(text: str, length: int) -> str:
    return text if len(text) <= length else f"{text[: length - 1]}…"
