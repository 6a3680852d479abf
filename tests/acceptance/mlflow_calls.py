"""Seeded calls of MLflow's client, whose answers can be compared between two stores."""

import json
import math
import re
from difflib import unified_diff
from functools import partial
from pathlib import Path
from random import Random

from google.protobuf.json_format import MessageToDict
from mlflow import MlflowClient
from mlflow.entities import Dataset, DatasetInput, Metric, Param, RunTag
from mlflow.exceptions import MlflowException
from mlflow.tracking._tracking_service import utils

KEYS = ["loss", "loss", "auc", "a b/c", "größe", "Loss", "bad*name"]
NUMBERS = [0.0, 0.1 + 0.2, -1.5, 7.0, 5e-324, 1e300, math.nan, math.inf, -math.inf]
TEXTS = ["1", "1.0", "007", "adam", "Adam", "it's", "日本", "x" * 5_000]
FILTERS = [
    "", "", "metrics.loss > 0", "metrics.auc <= 7 and params.loss != '1'", "tags.auc LIKE 'a%'",
    "params.loss ILIKE 'A%'", "attributes.status = 'FAILED'", "datasets.name = 'd1'", "loss >",
]  # fmt: skip
ORDERS = [[], ["metrics.loss"], ["metrics.auc DESC", "params.loss"], ["tags.loss DESC"], ["what"]]
#: Fields that depend on the server's clock, or on where it keeps files. The client adds the last.
OWN = re.compile("creation_time|last_update|artifact_uri|artifact_location|deployment_job")
MLMODEL = "flavors:\n  python_function:\n    loader_module: mlflow.sklearn\n"


class Calls:
    def __init__(self, uri: str, seed: int, folder: Path) -> None:
        self.connect(uri)
        self.random, self.name, self.time = Random(seed), f"seed{seed}", 1_000
        # MLflow's own store would put its artifacts into the working directory.
        self.location = str(folder / "artifacts") if uri.startswith("sqlite") else None
        self.experiments, self.runs, self.models = [], [], []
        self.new_experiment(self.name)
        self.new_run(self.experiments[0])
        self.client.log_text(self.runs[0], MLMODEL, "model/MLmodel")
        self.source = self.client.get_run(self.runs[0]).info.artifact_uri + "/model"
        self.client.create_registered_model(self.name)
        self.client.create_model_version(self.name, self.source, self.runs[0])
        self.new_model(self.experiments[0], self.runs[0])

    def connect(self, uri: str) -> None:
        # For as long as its process lives, MLflow sends a run's artifacts to the first address.
        utils._artifact_repos_cache.clear()
        self.client = MlflowClient(uri, uri)

    def new_experiment(self, name):
        self.experiments.append(self.client.create_experiment(name, self.location))

    def new_run(self, experiment, tags=None):
        run = self.client.create_run(experiment, self.time, tags, f"run{self.time}")
        self.runs.append(run.info.run_id)
        return run

    def new_model(self, experiment, run):
        model = self.client.create_logged_model(experiment, f"m{self.time}", run, params={"a": "1"})
        self.models.append(model.model_id)
        return model

    def search(self, *options):
        page = self.client.search_runs(self.experiments, *options)
        more = page.token and self.client.search_runs(self.experiments, *options, page.token)
        return [page, more or []]

    def history(self, run, key):
        return self.client.get_metric_history(run, key)

    def choose(self):
        self.time += 1
        client, pick, name = self.client, self.random.choice, self.name
        experiment, model = pick(self.experiments), pick(self.models)
        run = pick([*self.runs[-4:] * 4, "0" * 32])
        key, text, version, alias = pick(KEYS), pick(TEXTS), pick("1123"), pick(["prod", "next"])
        points = [
            Metric(pick(KEYS[:-1]), pick(NUMBERS), pick([1, 2]), pick([0, 3, 9])) for _ in range(4)
        ]
        data = DatasetInput(Dataset(pick(["d1", "d2"]), "abc", "code", "{}"))
        often = [
            (client.log_metric, run, key, pick(NUMBERS), pick([1, 2]), pick([-1, 0, 3, 9])),
            (client.log_batch, run, points, [Param(key, text)], [RunTag(key, text)]),
            (client.log_batch, run, points),
            (client.log_param, run, key, text),
            (client.set_tag, run, key, text),
            (client.get_run, run),
            (self.history, run, key),
            (self.search, pick(FILTERS), pick([1, 1, 2, 3]), pick([2, 100]), pick(ORDERS)),
        ]
        return partial(*pick([
            *often * 3,
            (self.new_experiment, name + pick(["", " b", " c"])),
            (client.rename_experiment, experiment, name + pick([" b", " d"])),
            (client.set_experiment_tag, experiment, key, text),
            (client.delete_experiment, pick(self.experiments[1:] or ["999999"])),
            (client.restore_experiment, experiment),
            (client.search_experiments, 3, 100, f"name LIKE '{name}%'", ["name"]),
            (self.new_run, experiment),
            (self.new_run, experiment, {"mlflow.parentRunId": run}),
            (client.set_terminated, run, pick(["FINISHED", "FAILED"]), self.time),
            (client.delete_tag, run, key),
            (client.delete_run, run),
            (client.restore_run, run),
            (client.log_inputs, run, [data]),
            (client.log_text, run, text, pick(["a.txt", "b/c d.txt", "b/é.txt"])),
            (client.list_artifacts, run, pick([None, "b", "a.txt", "none"])),
            (self.new_model, experiment, run),
            (client.set_logged_model_tags, model, {"k": text[:9]}),
            (client.get_logged_model, model),
            (client.create_model_version, name, self.source, self.runs[0]),
            (client.delete_model_version, name, pick("23")),
            (client.set_registered_model_alias, name, alias, version),
            (client.delete_registered_model_alias, name, alias),
            (client.get_model_version_by_alias, name, alias),
            (client.set_model_version_tag, name, version, key, text),
            (client.transition_model_version_stage, name, version, "Staging"),
            (client.get_registered_model, name),
        ]))  # fmt: skip

    def everything(self):
        return [
            self.search("", 3, 1_000, []),
            [self.history(run, "loss") for run in self.runs],
            [self.client.list_artifacts(run) for run in self.runs],
            self.client.search_model_versions(f"name = '{self.name}'", order_by=["version_number"]),
            self.client.get_registered_model(self.name),
        ]

    def answer(self, call) -> str:
        try:
            text = json.dumps(self.plain(call()), indent=0).replace(self.source, "source")
        except MlflowException as error:
            # Unlike MLflow, the cluster's registry keeps a version that an alias points to.
            return (
                "refused"
                if "CONFLICT" in error.error_code and "alias" in error.message
                else error.error_code
            )
        for number, id in enumerate(self.runs + self.models):
            text = text.replace(id, f"id{number}")
        return text

    def plain(self, value, field=""):
        if hasattr(value, "to_proto"):
            if isinstance(getattr(value, "version", None), int):
                value._version = str(value.version)
            value = MessageToDict(value.to_proto(), preserving_proto_field_name=True)
        if isinstance(value, dict):
            fields = {
                key: self.plain(each, key) for key, each in value.items() if not OWN.match(key)
            }
            return {key: each for key, each in fields.items() if each not in ("", {}, [])}
        if isinstance(value, list):
            items = [self.plain(each) for each in value]
            # The client turns these lists into dicts.
            return (
                sorted(items, key=str)
                if field in ("tags", "params", "metrics", "aliases")
                else items
            )
        return self.experiments.index(value) if field == "experiment_id" else value


def compare(ours: Calls, theirs: Calls, count: int) -> None:
    for _ in range(count):
        call, same = ours.choose(), theirs.choose()
        if (answer := ours.answer(call)) != "refused":
            expected = theirs.answer(same)
            assert answer == expected, f"{call!r:.600}\n{_difference(answer, expected)}"
    answer, expected = ours.answer(ours.everything), theirs.answer(theirs.everything)
    assert answer.startswith("["), answer
    assert answer == expected, _difference(answer, expected)


def _difference(ours: str, theirs: str) -> str:
    return "\n".join(line[:200] for line in unified_diff(theirs.split("\n"), ours.split("\n")))
