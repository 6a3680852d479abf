"""Scores pairs of a query and a document with sentence-transformers."""

from __future__ import annotations

from typing import Any

import numpy as np

from grampus.domain.huggingface import RANKING, HuggingFaceModel
from grampus.tasks.models.loaders.huggingface.adapters import with_own_base
from grampus.tasks.models.loaders.huggingface.cells import read_both
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE, truncates_by_default
from grampus.tasks.models.loaders.huggingface.random_weights import refuse_random_outputs
from grampus.tasks.models.loaders.huggingface.token_limit import TokenLimit, count_positions
from grampus.tasks.models.model import ModelFolder
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

SCORE = "score"
_PAIR = ("query", "document")
#: Of a huge document, only this many characters per wanted token are tokenized.
_CHARACTERS_PER_TOKEN = 64


class Reranker(LibraryModel):
    is_row_wise = True

    def __init__(self, version: ModelFolder, description: HuggingFaceModel) -> None:
        from sentence_transformers import CrossEncoder

        super().__init__(RANKING)

        def load() -> Any:
            with with_own_base(version) as folder:
                trust = description.trust_remote_code
                return CrossEncoder(str(folder), trust_remote_code=trust, local_files_only=True)

        self._model = model = load()
        refuse_random_outputs(model, load, lambda each: each.predict([_PAIR]))
        model.max_seq_length = min(model.max_seq_length, count_positions(model))
        self.gpus_used = int(model.device.type != "cpu")
        self._limit = TokenLimit(model.tokenizer, model.max_seq_length)
        # A prompt or a template takes some of the room.
        whole = model.preprocess([_PAIR], prompt=model.prompts.get(model.default_prompt_name))
        (bare,) = self._limit.count(_PAIR[:1], [True], pairs=_PAIR[1:])
        self._added = max(len(whole["input_ids"][0]) - bare, 0)
        #: The shape of a pair's result, which is () unless the model has several labels.
        self.score_shape: tuple[int, ...] = model.predict([_PAIR]).shape[1:]

    def room_beside(self, query: str) -> int:
        """Returns how many tokens of a document fit. Raises WrongInput."""
        (used,) = self._limit.count([query], [True], self._added, _PAIR[1:])
        if used >= self._limit.most:
            raise WrongInput(f"the query fills all {used} tokens that the model takes: shorten it")
        return self._limit.most - used + len(self._tokens(_PAIR[1]))

    def split(self, text: str, size: int, limit: int) -> tuple[list[str], bool]:
        """Returns the first `limit` tokens in chunks of `size`, and whether the text has more."""
        start = text[: limit * _CHARACTERS_PER_TOKEN]
        tokens = self._tokens(start)
        has_rest = len(tokens) > limit or len(start) < len(text)
        if len(tokens) <= min(size, limit):
            return [start], has_rest
        kept, decode = tokens[:limit], self._model.tokenizer.decode
        return [decode(kept[at : at + size]) for at in range(0, len(kept), size)], has_rest

    def _tokens(self, text: str) -> list[int]:
        encoded = self._model.tokenizer([text], add_special_tokens=False, verbose=False)
        return list(encoded["input_ids"][0])

    def _predict(self, cells: list[object], params: dict[str, Any]) -> dict[str, Array]:
        if not cells:
            return {SCORE: np.empty((0, *self.score_shape), np.float32)}
        pairs = [*map(read_both, cells)]
        queries, documents = zip(*pairs, strict=True)
        may_cut = params.get(TRUNCATE, truncates_by_default())
        self._limit.count(queries, [may_cut] * len(pairs), self._added, documents)
        return {SCORE: np.asarray(self._model.predict(pairs, show_progress_bar=False), np.float32)}
