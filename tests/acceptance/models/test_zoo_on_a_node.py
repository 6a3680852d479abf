"""Models of the zoo answer as their libraries do through a real node, its gateway and its tasks."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import httpx
import pytest

from tests.support.processes.node import Ground
from tests.support.zoo.comparison import compare
from tests.support.zoo.served import Served
from tests.support.zoo.ways import WAYS

pytestmark = [
    pytest.mark.serving,
    pytest.mark.peers,
    pytest.mark.filterwarnings("ignore"),
]


def test_models_of_mlflow_on_a_node(tmp_path: Path) -> None:
    from tests.support.zoo import mlflow_models

    def score(name: str, source: Path, target: Path, keep: Any, params: Any = ()) -> None:
        options = [f"--param={key}={params[key]}" for key in params]
        done = ground.cli(
            "model", "score", name, str(source), "--out", str(target), "--keep", *keep, *options,
            "--wait", timeout=120,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr

    # Each task imports MLflow, which takes seconds. So each model scores one file.
    scored = {"params": "score_csv", "sklearn_pipeline": "score_parquet"}
    entries = {}
    ground = Ground(tmp_path)
    with ground.up(), ground.client() as client:
        for name in scored:
            (folder := tmp_path / f"zoo_{name}").mkdir()
            entries[name] = getattr(mlflow_models, name)(folder)
            client.models.add(name, entries[name].source)
            client.apply(ground.write(f"{name}.yaml", f"service: {name}\nmodel: {name}\n"))
        for name, entry in entries.items():
            service = client.service(name)
            service.wait(120)
            url = f"http://{urlsplit(service.url).netloc}"
            with httpx.Client(base_url=url, headers=service.headers(), trust_env=False) as http:
                served = Served(
                    tmp_path, http, name, partial(client.models.predict, name),
                    client.models.load(name), partial(score, name),
                )  # fmt: skip
                assert not [*compare(entry, served, [w for w in WAYS if "score" not in w])]
                assert not [*compare(entry, served, [scored[name]], most=1)]
