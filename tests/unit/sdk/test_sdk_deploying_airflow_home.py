"""Which home a project gets, and what it looks like."""

import io
import re
import zipfile
from types import SimpleNamespace

import pytest

from grampus.domain.airflow.facts import DagFacts, FileFacts, Settings, TaskFacts
from grampus.domain.workflow import AirflowHome
from grampus.errors import InvalidInput
from grampus.sdk.deploying.airflow.home_choice import HomeChoice
from grampus.sdk.deploying.airflow.home_layout import check_loops, find_layout
from grampus.sdk.deploying.airflow.translation import Folder, translate

OPT = ("/opt/airflow",)
COMPOSE = """
    - ${AIRFLOW_PROJ_DIR:-.}/dags:/opt/airflow/dags
    - "./etl/dbt:/opt/airflow/dags/dbt:ro"
    - ./ignored:/opt/airflow/data  # It isn't deployed.
    - ./key.json:/opt/airflow/key.json
    # - ./etl:/opt/airflow/unused
    - type: bind
      source: ./etl
      target: /opt/airflow/jobs
"""


@pytest.mark.parametrize(
    ("dags", "files", "expected"),
    [
        ("dags", {"dags/a.py": "/opt/airflow-2 /x/opt/airflow", "README.md": OPT[0]}, {}),
        ("dags", {"dags/a.yml": "db: /usr/local/airflow/x"}, {"paths": ("/usr/local/airflow",)}),
        (
            "dags",
            {"dags/a.py": "/srv/af/x", "Dockerfile": "ENV AIRFLOW_HOME=/srv/af"},
            {"paths": ("/srv/af",)},
        ),
        (".", {"a.py": ""}, {}),
        (".", {"a.py": "/opt/airflow/dags/x"}, {"paths": OPT, "links": {"dags": "."}}),
        (
            "af/dags",
            {"af/dags/a.py": "", "af/sql/a": ""},
            {"links": {"dags": "af/dags", "sql": "af/sql"}},
        ),
        (
            "dags",
            {"dags/a.py": "", "etl/dbt/a": "", "compose.yaml": COMPOSE},
            {"links": {"dags/dbt": "../etl/dbt", "jobs": "etl"}, "folders": ("data",)},
        ),
    ],
)
def test_the_home_has_the_paths_of_the_container(tmp_path, dags, files, expected):
    with zipfile.ZipFile(bundle := io.BytesIO(), "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    assert find_layout(tmp_path, bundle.getvalue(), Settings(3, dags), {}) == AirflowHome(
        **expected
    )


@pytest.mark.parametrize(
    ("asked", "deployed", "disks", "expected"),
    [
        (None, [], {"default": "aa", "gpu": "a"}, "shop: .*begin empty: data"),
        (None, [], {"default": "ab"}, "do not share a disk"),
        (None, [], {"default": ["a", ""]}, "do not share a disk"),
        (None, [], {"default": "a", "gpu": ""}, "may not share a disk"),
        (None, [], {"default": [""]}, "no lasting disk"),
        ("shared", [""], {"default": "ab"}, "shop: "),
        ("shared", [], {"default": "a", "gpu": "b"}, "no lasting disk"),
        (None, ["shop"], {"default": "a", "gpu": "b"}, "no lasting disk"),
        (None, ["shop", ""], {"default": "ab"}, "shop: $"),
        (None, [""], {"default": "ab"}, "None: .*`home: shared`"),
        (None, ["old"], {"default": "a"}, "shop: .*no longer see .* project old"),
        ("private", ["shop"], {"default": [""]}, "^: .*no longer see"),
    ],
)
def test_a_new_project_chooses_unless_its_workers_share_a_disk(asked, deployed, disks, expected):
    workers = [
        SimpleNamespace(
            group=group, connected=True, draining=False, resources=SimpleNamespace(disk=x)
        )
        for group in disks
        for x in disks[group]
    ]
    layout = AirflowHome(paths=OPT, folders=("data", "logs"))
    choice = HomeChoice("shop", asked, layout, deployed, workers)
    try:
        choice.check(disks)
        outcome = f"{choice.home and choice.home.project}: {' '.join(choice.notes())}"
    except InvalidInput as error:
        outcome = str(error)
    assert re.search(expected, outcome)


def test_the_first_task_with_a_process_checks_that_the_home_has_not_changed_the_dag():
    tasks = (
        TaskFacts("a", upstream=("b",), decides=True),
        TaskFacts("b", upstream=("c",)),
        TaskFacts("c", empty=True),
    )
    files = [FileFacts("w.py", (DagFacts("w", tasks, options="x", dag_count=2),), library="3.3.2")]
    for project, expected in (("shop", {"b": 2}), ("", {})):
        (verdict,) = translate(files, Folder(Settings(3), home=AirflowHome(project)))
        settings = {task.name: task.airflow.settings for task in verdict.workflow.tasks}
        assert {k: v["dag_count"] for k, v in settings.items() if "options" in v} == expected


def test_a_link_to_the_top_always_gets_a_warning():
    zipfile.ZipFile(bundle := io.BytesIO(), "w").close()
    assert "twice" in check_loops(AirflowHome(links={"dags": "."}), bundle.getvalue())[0]


@pytest.mark.parametrize("file", [("a.py", "glob(pattern, recursive=True)"), ("a.sh", "find -L .")])
def test_a_search_through_a_link_to_the_top_is_refused(file):
    with zipfile.ZipFile(bundle := io.BytesIO(), "w") as archive:
        archive.writestr(*file)
    assert not check_loops(AirflowHome(links={"dags": "etl"}), bundle.getvalue())
    with pytest.raises(InvalidInput, match="into a folder dags/"):
        check_loops(AirflowHome(links={"dags": "."}), bundle.getvalue())
