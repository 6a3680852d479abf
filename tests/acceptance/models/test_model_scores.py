"""Workers score the versions that no replica can be asked about."""

import sys

import pytest

from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.serving

SERVICE = f"""
service: etl_web
model: etl_rent@prod
shell: exec {sys.executable} -m http.server --bind 127.0.0.1 $PORT
"""
PROMOTES_ITSELF = """
from grampus import models

try:
    models.alias("etl_rent", "own", 1)
except Exception as error:
    raise RuntimeError(type(error).__name__)
"""


def test_versions_are_scored_without_a_service_and_behind_your_own_program(tmp_path, monkeypatch):
    import numpy as np

    ground, x = Ground(tmp_path), np.random.default_rng(0).normal(size=(900, 2))
    np.savez(tmp_path / "holdout.npz", x=x, y=2 * x[:, 0])

    def add(folder, inputs, answer, top="", **options):
        (tmp_path / folder).mkdir()
        monkeypatch.chdir(tmp_path / folder)
        ground.write(f"{folder}/m.py", f"{top}\ndef predict({inputs}):\n    return {answer}\n")
        added = str(models.add("etl_rent", "m.py:predict", holdout="../holdout.npz", **options))
        until(lambda: "waiting" not in models.show(added).holdout, 120)
        return models.show(added)

    with ground.up(), ground.client(60) as client:
        models = client.models
        client.users.add("anna", "author", "etl_*")
        assert add("good", "size, age", "2 * size", alias="prod").metrics == {"holdout_r2": 1}
        # The columns are those of the new version, and the live one gets them by name.
        add("reordered", "age, size", "2 * age")
        shown = ground.cli("model", "show", "etl_rent@2").stdout
        assert "900 rows of its holdout, it has r2 1.000, and etl_rent@1 has r2 -" in shown
        broken = add("broken", "size, age", "size", PROMOTES_ITSELF)
        assert "it wasn't scored on the holdout: RuntimeError: Forbidden" in broken.holdout
        assert not list(client.runs())
        run, _, _ = client.runs(workflow="etl_rent.holdout")
        assert "etl_*" in ground.cli("run", "show", run.id).stdout
        ground.cli("run", "explain", run.id).check_returncode()

        client.apply(ground.write("web.yaml", SERVICE))
        service = client.service("etl_web")
        service.wait(60)
        assert add("worse", "size, age", "size", alias="prod").metrics["holdout_r2"] < 0.8
        assert "clearly worse on the holdout" in until(lambda: service.info().rejected)
        add("retrained", "size, age", "2.01 * size", alias="prod")
        until(lambda: service.info().live_model == "etl_rent@5")
