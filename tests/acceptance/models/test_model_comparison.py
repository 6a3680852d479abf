"""A real service scores its versions, and shows how one differs before it gets traffic."""

import httpx
import pytest

from tests.support.processes.node import Ground, until

pytestmark = pytest.mark.serving

MODEL = """
import numpy as np

def predict(calls, months):
    return np.where(calls {} months, "leaves", "stays")
"""


def test_swapped_labels_are_shown_and_held_back_until_you_confirm(tmp_path, monkeypatch):
    import numpy as np

    ground, x = Ground(tmp_path), np.random.default_rng(0).normal(size=(40, 2))
    np.savez(tmp_path / "holdout.npz", x=x, y=np.where(x[:, 0] > x[:, 1], "leaves", "stays"))
    (tmp_path / "churn.yaml").write_text("service: churn\nmodel: churn@prod\nrecord: true\n")

    def add(name, operator):
        (tmp_path / name).mkdir()
        monkeypatch.chdir(tmp_path / name)
        (tmp_path / name / "m.py").write_text(MODEL.format(operator))
        client.models.add("churn", "m.py:predict", holdout=tmp_path / "holdout.npz", alias="prod")

    with ground.up(), ground.client(60) as client:
        add("good", ">")
        client.apply(tmp_path / "churn.yaml")
        service = client.service("churn")
        url = service.wait(60).url
        with httpx.Client(
            base_url=url, headers=service.headers(), trust_env=False, timeout=60
        ) as http:
            for calls in range(20):
                row = {"calls": calls, "months": 9.5}
                http.headers["X-Request-Id"] = f"{calls:x<300}"
                http.post("invocations", json={"dataframe_records": [row]}).raise_for_status()
        until(lambda: client.models.show("churn@1").metrics == {"holdout_balanced_accuracy": 1})
        until(lambda: service.records().stored == 20)

        add("swapped", "<")
        until(lambda: service.info().rejected)
        shown = ground.cli("service", "show", "churn").stdout
        listed = ground.cli("service", "records", "churn")
        assert "x" * 70 not in shown + listed.stdout
        assert "20 stored (" in listed.stderr
        assert "(0 " not in listed.stderr
        for text in (shown, ground.cli("service", "history", "churn").stdout):
            assert "it disagrees with churn@1 on 20 of 20 recorded requests" in text
            assert "it has balanced_accuracy 0.000, and churn@1 has balanced_accuracy 1.000" in text
            assert ('"leaves"' in text and '"months":9.5' in text) == (text is shown)
        assert client.models.show("churn@2").metrics == {"holdout_balanced_accuracy": 0}
        assert "churn@1 has balanced_accuracy 1.000" in client.models.show("churn@2").holdout

        service.update("finish")
        until(lambda: service.info().live_model == "churn@2")
        assert len(service.records().differences) == 5
        ground.cli("dataset", "delete", "churn.records", "--yes")
        assert not service.records().differences
