"""Runs real preflights in one process, with functions or open models in place of replicas."""

import asyncio
import io
import json
from dataclasses import dataclass
from typing import Any

import numpy as np

from grampus.api.service_calls import ServiceReply
from grampus.datasets.records.segments import Record
from grampus.domain.answer_quality import read_filled, read_output
from grampus.domain.model import Manifest, ModelFile, ModelFormat
from grampus.ids import content_hash
from grampus.ledger.services.queries.preflights import Preflight, Revision
from grampus.server.preflight.calls import Calls
from grampus.server.preflight.recorded import choose_requests
from grampus.server.preflight.replay import Replay
from grampus.serving.inference import read_request, write_answer
from grampus.serving.invocations import write_predictions
from grampus.serving.output_check import describe_output
from grampus.serving.tensors import as_output
from grampus.tasks.models.tensors import as_outputs, with_keys_as_outputs


@dataclass
class Version:
    """`predict` takes a matrix. Its result is encoded by the code of real replicas."""

    predict: Any
    holdout: tuple | None = None
    labels: tuple = ()
    has_plain_callers: bool = False

    def compute(self, rows):
        return {n: as_output(x) for n, x in as_outputs(self.predict(rows), None).items()}

    def answer(self, call, example):
        if call.json is None:
            tensor = {"name": "X", "datatype": "FP64", "shape": [1, len(example)], "data": example}
            parameters = {"labels": self.labels, "plain_callers": self.has_plain_callers}
            described = {"inputs": [tensor], "parameters": parameters}
            return ServiceReply(200, json.dumps(described).encode())
        try:
            if call.path.endswith("/invocations"):
                result = self.compute(np.array(json.loads(call.json)["inputs"]))
                body = write_predictions(result)
            else:
                inputs, wish = read_request(call.json, None)
                result = self.compute(inputs["X"])
                body, _ = write_answer("web", "1", wish, with_keys_as_outputs(result))
        except ValueError:
            return ServiceReply(500, b"{}")
        head = describe_output(result)
        return ServiceReply(200, body, output=read_output(head), filled=read_filled(head))

    def store(self, blobs):
        """Returns the hash of its manifest."""
        files = ()
        if self.holdout is not None:
            np.savez(file := io.BytesIO(), x=self.holdout[0], y=self.holdout[1])
            blobs[part := content_hash(file.getvalue())] = file.getvalue()
            files = (ModelFile("holdout", len(blobs[part]), (part,)),)
        content = Manifest(ModelFormat.CALLABLE, files, "m:f", holdout="holdout").content()
        blobs[content_hash(content)] = content
        return content_hash(content)


def record_traffic(live, rows, batch):
    result = live.compute(rows)
    for at in range(0, len(rows), batch):
        request = json.dumps({"inputs": rows[at : at + batch].tolist()}).encode()
        response = write_predictions({n: x[at : at + batch] for n, x in result.items()})
        yield Record(at, 1, b"r%d" % at, "m@1", 1, 200, b"/invocations", request, response)


def run_preflight(
    live, new, rows, *, records=True, batch=1, is_awake=True, choose=choose_requests, **settings
):
    """Returns the report for a service whose callers have sent these rows."""
    blobs = {}

    async def ask(call):
        assert "Grampus-Preflight" in call.credentials
        version = live if call.credentials["Grampus-Revision"] == "1" else new
        return version.answer(call, rows[0].tolist())

    async def read_blob(hash):
        return blobs[hash]

    before = Revision(1, "m@1", live.store(blobs), 0 if is_awake else None)
    after = Revision(2, "m@2", new.store(blobs), 0)
    preflight = Preflight("web", before, after, 0, 0, 0, True, **settings)
    recorded = choose("web", record_traffic(live, rows, batch) if records else ())
    return asyncio.run(Replay(preflight, Calls("web", "", ask, read_blob)).run(recorded))
