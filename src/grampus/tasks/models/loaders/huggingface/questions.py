"""Finds the answer to a question in a context of any length."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np

from grampus.tasks.models.loaders.huggingface.cells import read_both
from grampus.tasks.models.loaders.huggingface.pipelines import PipelineModel
from grampus.tasks.models.loaders.huggingface.token_limit import TokenLimit, find_limit
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

#: The size of the overlapping windows in which a context is read, in tokens.
_WINDOW = 512


class QuestionModel(PipelineModel):
    def _try(self) -> None:
        tokenizer = self._pipeline.tokenizer
        self._window = min(find_limit(tokenizer, self._pipeline.model), _WINDOW)
        self._limit = TokenLimit(tokenizer, self._window // 2, "shorten the question")
        self._find("Where?", "Anna is in Paris.")

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        return [self._find(*read_both(cell), **params) for cell in cells]

    def _find(
        self,
        question: str,
        context: str,
        max_answer_len: int = _WINDOW,
        handle_impossible_answer: bool = False,
    ) -> dict[str, Any]:
        if not question.strip():
            raise WrongInput("the question is empty")
        self._limit.count([question], [False])
        spans, no_answer = [], 1.0
        for starts, ends, offsets in self._read(question, context):
            no_answer = min(no_answer, starts[0] * ends[0])
            scores = np.tril(np.triu(np.outer(starts[1:], ends[1:])), max_answer_len - 1)
            first, last = np.unravel_index(scores.argmax(), scores.shape)
            spans.append((scores[first, last], offsets[first][0], offsets[last][1]))
        score, start, end = max([*spans, (no_answer, 0, 0)] if handle_impossible_answer else spans)
        return {"score": score, "start": start, "end": end, "answer": context[start:end]}

    def _read(self, question: str, context: str) -> Iterator[tuple[Array, Array, list[Any]]]:
        """Yields for each window how likely its tokens are to start and to end the answer, and
        their places in the context. The first probabilities stand for no answer."""
        tokenizer, device = self._pipeline.tokenizer, self._pipeline.device
        side = int(tokenizer.padding_side == "right")
        texts = (question, context) if side else (context, question)
        tokens = tokenizer(*texts, return_offsets_mapping=True, return_tensors="pt", verbose=False)
        offsets = tokens.pop("offset_mapping")[0].tolist()
        is_context = np.array([each == side for each in tokens.sequence_ids()])
        inside, outside = np.flatnonzero(is_context).tolist(), np.flatnonzero(~is_context).tolist()
        if not inside:
            raise WrongInput("the context is empty")
        room, overlap = self._window - len(outside), self._window // 4
        for at in range(0, max(len(inside) - overlap, 1), room - overlap):
            part = inside[at : at + room]
            kept = sorted(outside + part)
            found = self._pipeline.model(**{n: v[:, kept].to(device) for n, v in tokens.items()})
            places = [0 if side else -1, *range(inside[0], inside[0] + len(part))]
            starts, ends = (
                _softmax(np.array(each[0].tolist())[places])
                for each in (found.start_logits, found.end_logits)
            )
            yield starts, ends, [offsets[each] for each in part]


def _softmax(logits: Array) -> Array:
    weights = np.exp(logits - logits.max())
    return np.asarray(weights / weights.sum())
