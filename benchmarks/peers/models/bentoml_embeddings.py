"""Serves embeddings with BentoML's adaptive batching: `bentoml serve bentoml_embeddings:Bench`."""

from __future__ import annotations

import os

import bentoml
import numpy as np
from sentence_transformers import SentenceTransformer


@bentoml.service(workers=1, logging={"access": {"enabled": False}})
class Bench:
    def __init__(self) -> None:
        self.model = SentenceTransformer(os.environ["MODEL"])

    @bentoml.api(batchable=True, max_batch_size=64, max_latency_ms=10_000)
    def embed(self, inputs: list[str]) -> np.ndarray:
        return self.model.encode(inputs)
