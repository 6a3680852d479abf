"""Converts the requests and answers of reranking, as Cohere, Jina and vLLM have them."""

from __future__ import annotations

import uuid
from typing import Annotated, Any

import msgspec
import numpy as np
from msgspec import Meta, Struct

from grampus.domain.huggingface import TEXT_PAIR
from grampus.serving.openai.embeddings import MAX_TEXTS
from grampus.serving.openai.errors import BadParam
from grampus.serving.waiting import Result
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE
from grampus.tasks.models.loaders.huggingface.reranker import SCORE, Reranker
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import Array

_Count = Annotated[int, Meta(ge=1, le=1_000_000)]
#: Cohere's second version cuts long documents, and doesn't return them.
V2_DEFAULTS = {"max_tokens_per_doc": 4096, "return_documents": False}


class RerankRequest(Struct):
    #: It is tokenized with each document, hence the limit.
    query: Annotated[str, Meta(min_length=1, max_length=32_768)]
    documents: Annotated[list[str | dict[str, Any]], Meta(max_length=MAX_TEXTS)]
    model: str = ""
    top_n: Annotated[int, Meta(ge=1)] | None = None
    return_documents: bool = True
    truncate: bool | None = None
    rank_fields: Annotated[tuple[str, ...], Meta(min_length=1, max_length=100)] = ("text",)
    max_tokens_per_doc: _Count | None = None
    max_chunks_per_doc: Annotated[int, Meta(ge=1, le=100)] | None = None

    @property
    def texts(self) -> list[str]:
        """Raises BadParam."""
        return [each if isinstance(each, str) else self._text_of(each) for each in self.documents]

    def _text_of(self, document: dict[str, Any]) -> str:
        parts = [document[name] for name in dict.fromkeys(self.rank_fields) if name in document]
        if not parts or not all(isinstance(part, str) for part in parts):
            names = ", ".join(self.rank_fields)[:200]
            text = f"a document has no string in `{names}`: name its fields in `rank_fields`"
            raise BadParam("documents", text)
        return "\n".join(parts)

    @property
    def limits_documents(self) -> bool:
        has_limit = bool(self.max_tokens_per_doc or self.max_chunks_per_doc)
        return has_limit and self.truncate is not False

    @property
    def params(self) -> dict[str, bool]:
        return {} if self.truncate is None else {TRUNCATE: self.truncate}

    def inputs(self, texts: list[str]) -> dict[str, Array]:
        return {"text": object_array([self.query] * len(texts)), TEXT_PAIR: object_array(texts)}


def score_chunks(model: Reranker, asked: RerankRequest, cut: list[int]) -> Result:
    """Gives each document the score of its best chunk, and adds those with a rest to `cut`."""
    size, most = model.room_beside(asked.query), asked.max_chunks_per_doc or 1
    limit = min(size * most, asked.max_tokens_per_doc or size * most)
    chunks: list[str] = []
    starts = []
    for index, text in enumerate(asked.texts):
        own, has_rest = model.split(text, size, limit)
        starts.append(len(chunks))
        chunks += own
        if has_rest:
            cut.append(index)
    scores = model.predict_with(asked.inputs(chunks), {TRUNCATE: True})[SCORE]
    return {SCORE: np.maximum.reduceat(scores, starts) if starts else scores}


def write_ranking(asked: RerankRequest, name: str, cut: list[int], result: Result) -> bytes:
    scores = result[SCORE]
    results: list[dict[str, Any]] = []
    for index in (-scores).argsort(kind="stable")[: asked.top_n].tolist():
        results.append({"index": index, "relevance_score": float(scores[index])})
        if asked.return_documents:
            given = asked.documents[index]
            results[-1]["document"] = {"text": given} if isinstance(given, str) else given
    answer: dict[str, Any] = {"id": str(uuid.uuid4()), "model": name, "results": results}
    if cut:
        answer["meta"] = {"warnings": [f"only the beginning of the documents {cut} was ranked"]}
    return msgspec.json.encode(answer)
