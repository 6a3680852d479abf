"""Converts the requests and answers of `/v1/rerank`, as Cohere, Jina and vLLM have them."""

from __future__ import annotations

import uuid
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from grampus.domain.huggingface import TEXT_PAIR
from grampus.serving.openai.embeddings import MAX_TEXTS
from grampus.serving.waiting import Result
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE
from grampus.tasks.models.loaders.huggingface.reranker import SCORE
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import Array


class _Document(Struct, forbid_unknown_fields=True):
    text: str


class RerankRequest(Struct):
    #: It is tokenized with each document, hence the limit.
    query: Annotated[str, Meta(min_length=1, max_length=32_768)]
    documents: Annotated[list[str | _Document], Meta(max_length=MAX_TEXTS)]
    model: str = ""
    top_n: Annotated[int, Meta(ge=1)] | None = None
    return_documents: bool = True
    truncate: bool | None = None

    @property
    def texts(self) -> list[str]:
        return [each if isinstance(each, str) else each.text for each in self.documents]

    @property
    def params(self) -> dict[str, bool]:
        return {} if self.truncate is None else {TRUNCATE: self.truncate}

    def inputs(self) -> dict[str, Array]:
        queries = object_array([self.query] * len(self.documents))
        return {"text": queries, TEXT_PAIR: object_array(self.texts)}


def write_ranking(asked: RerankRequest, name: str, result: Result) -> bytes:
    scores, texts = result[SCORE], asked.texts
    results: list[dict[str, Any]] = []
    for index in (-scores).argsort(kind="stable")[: asked.top_n].tolist():
        results.append({"index": index, "relevance_score": float(scores[index])})
        if asked.return_documents:
            results[-1]["document"] = {"text": texts[index]}
    return msgspec.json.encode({"id": str(uuid.uuid4()), "model": name, "results": results})
