"""Converts DVC and MLFLOW tasks, after DolphinScheduler's DvcTask and MlflowTask."""

from __future__ import annotations

import re
from typing import Any, Literal

from grampus.importers.dolphinscheduler.export import Part
from grampus.importers.dolphinscheduler.launcher import Launcher, option
from grampus.importers.draft import Unconvertible

_PRESETS = "https://github.com/apache/dolphinscheduler-mlflow"
_CLONE = "dvc-repository"


class _Dvc(Part, frozen=True):
    dvc_task_type: Literal["Upload", "Download", "Init DVC"]
    dvc_repository: str
    dvc_message: str = ""


class _DvcStore(Part, frozen=True):
    dvc_store_url: str


class _DvcData(Part, frozen=True):
    dvc_load_save_data_path: str
    dvc_data_location: str
    dvc_version: str


class _Mlflow(Part, frozen=True):
    mlflow_task_type: Literal["MLflow Projects", "MLflow Models"]
    mlflow_tracking_uri: str = "http://127.0.0.1:5000"


class _Project(Part, frozen=True):
    mlflow_job_type: Literal["BasicAlgorithm", "AutoML", "CustomProject"]
    mlflow_project_repository: str = ""
    mlflow_project_version: str = ""
    params: str = ""
    search_params: str = ""
    algorithm: str = "lightgbm"
    automl_tool: str = "FLAML"
    data_path: str = ""
    model_name: str = ""
    experiment_name: str = "Default"


class _Model(Part, frozen=True):
    deploy_type: Literal["MLFLOW", "DOCKER"]
    deploy_model_key: str
    deploy_port: str | int


def convert_dvc(launcher: Launcher) -> dict[str, Any]:
    params = launcher.task.params(_Dvc)
    lines = []
    if params.dvc_task_type != "Download":
        launcher.scratch.append(_CLONE)
        lines.append(f"git clone {params.dvc_repository} {_CLONE} && cd {_CLONE} || exit")
    if params.dvc_task_type == "Init DVC":
        lines += [
            "dvc init || exit",
            f"dvc remote add origin {launcher.task.params(_DvcStore).dvc_store_url} -d",
            'git commit -am "init dvc project and add remote"',
            "git push",
        ]
    else:
        lines += _transfer(params, launcher.task.params(_DvcData))
    return launcher.action(launcher.expand("\n".join(lines), "shell"))


def _transfer(params: _Dvc, data: _DvcData) -> list[str]:
    path, location = data.dvc_load_save_data_path, data.dvc_data_location
    if params.dvc_task_type == "Download":
        return [f"dvc get {params.dvc_repository} {location} -o {path} -v --rev {data.dvc_version}"]
    return [
        "dvc config core.autostage true --local || exit",
        f"dvc add {path} -v -o {location} --to-remote || exit",
        f'git commit -am "{params.dvc_message}"',
        f'git tag {data.dvc_version} -m "{params.dvc_message}"',
        "git push --all",
        "git push --tags",
    ]


def convert_mlflow(launcher: Launcher) -> dict[str, Any]:
    params = launcher.task.params(_Mlflow)
    build = _run_project if params.mlflow_task_type == "MLflow Projects" else _deploy_model
    lines = [f"export MLFLOW_TRACKING_URI={params.mlflow_tracking_uri}", *build(launcher)]
    return launcher.action(launcher.expand("\n".join(lines), "shell"))


def _run_project(launcher: Launcher) -> list[str]:
    project = launcher.task.params(_Project)
    if project.mlflow_job_type == "CustomProject":
        repository, version = project.mlflow_project_repository, project.mlflow_project_version
        if not repository:
            raise Unconvertible("it has no repository")
        arguments = [project.params.strip()]
        launcher.uses_cluster = re.search(r"(?<!\S)(-b|--backend)\b", project.params) is not None
    else:
        repository, version = f"{_PRESETS}#Project-{project.mlflow_job_type}", "main"
        launcher.draft.note(f"MLFLOW presets come from {_PRESETS}. If you use a mirror, replace it")
        is_basic = project.mlflow_job_type == "BasicAlgorithm"
        arguments = [
            f"-P algorithm={project.algorithm}" if is_basic else f"-P tool={project.automl_tool}",
            f"-P data_path={project.data_path}",
            f'-P params="{project.params}"',
            f'-P search_params="{project.search_params}"' if is_basic else "",
            f'-P model_name="{project.model_name}"',
        ]
    arguments.append(f'--experiment-name="{project.experiment_name}"')
    if re.match("git@|https?://", repository):
        arguments.append(option("--version=", version))
    return [" \\\n  ".join([f"mlflow run {repository}", *filter(None, arguments)])]


def _deploy_model(launcher: Launcher) -> list[str]:
    model = launcher.task.params(_Model)
    key, port = model.deploy_model_key, model.deploy_port
    if model.deploy_type == "MLFLOW":
        launcher.warn(
            "it serves a model until you cancel the run, as in DolphinScheduler. For restarts and"
            " health checks, move its command to a service"
        )
        return [f"mlflow models serve -m {key} --port {port} -h 0.0.0.0"]
    if not key.startswith(("runs:/", "models:/")):
        raise Unconvertible("its model URI must start with runs:/ or models:/")
    name = key.partition(":/")[2]
    return [
        f"image=mlflow/$(echo {name} | tr A-Z/ a-z:)",
        f"container=ds-mlflow-$(echo {name} | tr A-Z/ a-z-)",
        f'mlflow models build-docker -m {key} -n "$image" --enable-mlserver || exit',
        'docker rm -f "$container"',
        f'docker run -d --name="$container" -p={port}:8080 \\',
        '  --health-cmd "curl --fail http://127.0.0.1:8080/ping || exit 1" \\',
        '  --health-interval 5s --health-retries 20 "$image" || exit',
        "for _ in $(seq 20); do",
        "  health=$(docker inspect --format '{{.State.Health.Status}}' \"$container\")",
        '  [ "$health" = healthy ] && exit 0',
        "  sleep 5",
        "done",
        'echo "$container is not healthy" >&2',
        "exit 1",
    ]
