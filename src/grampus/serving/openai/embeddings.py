"""Converts the requests and answers of `/v1/embeddings`."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Annotated, Any, Literal

import msgspec
import numpy as np
from msgspec import Meta, Struct

from grampus.serving.openai.errors import BadParam, convert
from grampus.serving.waiting import Result
from grampus.tasks.models.loaders.huggingface.embeddings import EmbeddingModel
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE, truncates_by_default
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import Array

#: OpenAI's own limit.
MAX_TEXTS = 2048
#: Requests of this API share batches only with each other.
KIND = "openai"


class EmbeddingsRequest(Struct):
    input: str | Annotated[list[str], Meta(min_length=1, max_length=MAX_TEXTS)]
    model: str = ""
    encoding_format: Literal["float", "base64"] = "float"
    dimensions: Annotated[int, Meta(ge=1)] | None = None
    user: str = ""
    truncate: bool | None = None

    def inputs(self) -> dict[str, Array]:
        """`truncate` is a column, so that it doesn't keep a request from sharing a batch."""
        texts = [self.input] if isinstance(self.input, str) else self.input
        may_cut = truncates_by_default() if self.truncate is None else self.truncate
        return {"text": object_array(texts), TRUNCATE: np.full(len(texts), may_cut)}


def read_embeddings(fields: dict[str, Any], dimensions: int) -> EmbeddingsRequest:
    """`dimensions` is the length of the model's vectors. Raises BadParam."""
    match fields.get("input"):
        case [int() | [int(), *_], *_]:
            raise BadParam(
                "input",
                "send texts instead of token IDs, because this model has its own tokenizer. In"
                " LangChain, pass check_embedding_ctx_length=False",
            )
    asked = convert(fields, EmbeddingsRequest)
    if (asked.dimensions or 0) > dimensions:
        raise BadParam("dimensions", f"the model's embeddings have only {dimensions} dimensions")
    return asked


def predict_or_embed(model: EmbeddingModel, inputs: Mapping[str, Array]) -> dict[str, Array]:
    """Computes a batch. Requests of this API also get their numbers of tokens."""
    if TRUNCATE not in inputs:
        return model.predict(inputs)
    vectors, tokens = model.embed(inputs["text"].tolist(), inputs[TRUNCATE].tolist())
    return {"vectors": vectors, "tokens": tokens}


def write_embeddings(asked: EmbeddingsRequest, name: str, result: Result) -> bytes:
    vectors = result["vectors"]
    if asked.dimensions is not None and asked.dimensions < vectors.shape[1]:
        vectors = _shorten(vectors, asked.dimensions)
    rows: list[Any]
    if asked.encoding_format == "base64":
        rows = [base64.b64encode(row.tobytes()).decode() for row in vectors.astype("<f4")]
    else:
        rows = vectors.tolist()
    data = [{"object": "embedding", "index": n, "embedding": row} for n, row in enumerate(rows)]
    tokens = int(result["tokens"].sum())
    usage = {"prompt_tokens": tokens, "total_tokens": tokens}
    return msgspec.json.encode({"object": "list", "data": data, "model": name, "usage": usage})


def _shorten(vectors: Array, dimensions: int) -> Array:
    """Returns the first dimensions with a norm of 1, as OpenAI does."""
    short = vectors[:, :dimensions]
    norms = np.linalg.norm(short, axis=1, keepdims=True)
    return np.asarray(short / np.where(norms > 0, norms, 1), np.float32)
