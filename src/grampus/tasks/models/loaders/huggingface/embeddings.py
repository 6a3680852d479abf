"""Computes embeddings with sentence-transformers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from grampus.domain.huggingface import EMBEDDING_OUTPUT, EMBEDDINGS, HuggingFaceModel
from grampus.tasks.models.loaders.huggingface.adapters import with_own_base
from grampus.tasks.models.loaders.huggingface.cells import read_text
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE, truncates_by_default
from grampus.tasks.models.loaders.huggingface.random_weights import refuse_random_outputs
from grampus.tasks.models.loaders.huggingface.token_limit import TokenLimit, count_positions
from grampus.tasks.models.model import ModelFolder
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput


class EmbeddingModel(LibraryModel):
    is_row_wise = True

    def __init__(self, version: ModelFolder, description: HuggingFaceModel) -> None:
        from sentence_transformers import SentenceTransformer

        super().__init__(EMBEDDINGS)

        def load() -> Any:
            with with_own_base(version) as folder:
                return SentenceTransformer(
                    str(folder),
                    trust_remote_code=description.trust_remote_code,
                    local_files_only=True,
                )

        self._model = load()
        refuse_random_outputs(self._model, load, lambda each: each.encode(["A first text."]))
        positions = count_positions(self._model)
        if positions < (_find_limit(self._model) or 0):
            self._model.max_seq_length = positions
        self.gpus_used = int(self._model.device.type != "cpu")
        self._limit = TokenLimit(_as_callable(self._model.tokenizer), _find_limit(self._model))
        self.dimensions: int = self._model.encode(["A first text."]).shape[1]

    def _predict(self, cells: list[object], params: dict[str, Any]) -> dict[str, Array]:
        may_cut = params.pop(TRUNCATE, truncates_by_default())
        vectors, _ = self.embed(cells, [may_cut] * len(cells), **params)
        return {EMBEDDING_OUTPUT: vectors}

    def embed(
        self,
        cells: Sequence[object],
        may_cut: Sequence[bool],
        prompt_name: str | None = None,
        normalize_embeddings: bool = False,
    ) -> tuple[Array, Array]:
        """Returns the vector of each text, and the number of its tokens. Raises WrongInput."""
        prompts = self._model.prompts
        if prompt_name is not None and prompt_name not in prompts:
            known = ", ".join(prompts) or "none"
            raise WrongInput(f"the model has no prompt {prompt_name[:80]!r}; it has {known}")
        if not cells:
            return np.empty((0, self.dimensions), np.float32), np.empty(0, np.int64)
        texts = [read_text(cell) for cell in cells]
        prompt = prompts.get(prompt_name or self._model.default_prompt_name) or ""
        counts = self._limit.count([prompt + text for text in texts], may_cut)
        vectors = self._model.encode(
            texts,
            prompt_name=prompt_name,
            normalize_embeddings=normalize_embeddings,
            show_progress_bar=False,
        )
        return np.asarray(vectors, np.float32), np.array(counts, np.int64)


def _find_limit(model: Any) -> int | None:
    """Static embeddings take a text of any length, and say so with infinity."""
    most = model.max_seq_length
    return most if isinstance(most, int) else None


def _as_callable(tokenizer: Any) -> Any:
    """Static embeddings have a bare tokenizer, without the wrapper of transformers."""
    if callable(tokenizer):
        return tokenizer
    return lambda texts, **_: {"input_ids": tokenizer.encode_batch(texts, add_special_tokens=False)}
