"""The lasting homes of Airflow projects, as servers and workers name them."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec import Struct

from grampus.domain.definition.origin import SOURCE_NAME
from grampus.domain.workflow import Task

#: Airflow's home in its own image, in Astronomer's, and in Cloud Composer.
USUAL_PATH, ASTRO_PATH = "/opt/airflow", "/usr/local/airflow"
IMAGE_PATHS = (USUAL_PATH, ASTRO_PATH, "/home/airflow/gcs")
#: In a checkpoint directory: the parent of all lasting homes.
HOMES = "airflow"
#: For an attempt in a lasting home: its own version's files, and the record of the deployed ones.
CODE_VARIABLE, RECORD_VARIABLE = "GRAMPUS_AIRFLOW_CODE", "GRAMPUS_AIRFLOW_RECORD"
SHARING_ADVICE = "add the line `home: shared` to airflow.yaml"
UNUSED_HOME = (
    "this version of the DAG has a private home, so it doesn't see the files that the project's"
    " other DAGs share. To change that, deploy it again"
)
_FOLDER = re.compile(rf"{HOMES}/(?P<project>{SOURCE_NAME[1:-1]})\.(?P<number>[0-9]{{1,9}})")


class GivenHome(Struct, frozen=True, array_like=True):
    """The home of an attempt."""

    #: The ID of a checkpoint directory, and the folder in it. Both are "" if the run's version
    #: doesn't use the home that its project has now.
    disk: str
    folder: str
    #: What the project has deployed, as of the ledger's `revision`.
    bundle: str
    links: dict[str, str]
    revision: int
    #: A task has run there, so the folder should exist.
    was_used: bool = False
    #: Another task of the project is running.
    is_busy: bool = False


def project_of(tasks: Sequence[Task]) -> str:
    """Returns the project whose lasting home a DAG uses, or "". Reading DAG files uses none."""
    step = tasks[0].airflow if tasks else None
    return step.home.project if step and step.home and step.file else ""


def trial_home(run: str) -> str:
    """Returns the name and folder of a trial's home, which is deleted with its run."""
    return f"{run}/airflow.home"


def folder_of(project: str, number: int) -> str:
    return f"{HOMES}/{project}.{number}"


def parse_folder(folder: str) -> tuple[str, int] | None:
    found = _FOLDER.fullmatch(folder)
    return (found["project"], int(found["number"])) if found else None
