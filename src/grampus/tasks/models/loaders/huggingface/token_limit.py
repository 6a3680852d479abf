"""Refuses a text with more tokens than a model takes, unless the caller wants it cut.

Some libraries fail on such a text, and others silently ignore its end.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from grampus.tasks.wrong_input import WrongInput

#: A tokenizer without a limit has a huge number in its place.
UNLIMITED = 10**9
#: Of a huge text, only this many characters per allowed token are tokenized at first.
_CHARACTERS_PER_TOKEN = 64
CUT_IT = 'shorten it, or send the param "truncate": true to use only its beginning'


def find_limit(tokenizer: Any, config: Any) -> int:
    """Returns how many tokens a model of transformers takes."""
    positions = getattr(config.get_text_config(), "max_position_embeddings", None) or UNLIMITED
    return int(min(tokenizer.model_max_length, positions if positions > 0 else UNLIMITED))


class TokenLimit:
    def __init__(self, tokenizer: Any, most: int | None, advice: str = CUT_IT) -> None:
        self._tokenizer = tokenizer
        self._advice = advice
        self.most = most or UNLIMITED

    def count(self, texts: Sequence[str], may_cut: Sequence[bool], added: int = 0) -> list[int]:
        """Returns how many tokens of each text the model sees. `added` is the number of tokens that
        it gets besides. Raises WrongInput."""
        enough = self.most * _CHARACTERS_PER_TOKEN
        counts = self._count([text[:enough] for text in texts])
        for row, text in enumerate(texts):
            is_partial = len(text) > enough
            if is_partial and counts[row] + added <= self.most:
                counts[row], is_partial = self._count([text])[0], False
            if counts[row] + added > self.most and not may_cut[row]:
                which = f"text {row + 1} of {len(texts)}" if len(texts) > 1 else "the text"
                has = f"more than {counts[row]}" if is_partial else counts[row]
                raise WrongInput(
                    f"{which} has {has} tokens, but the model takes at most {self.most - added}:"
                    f" {self._advice}"
                )
        return [min(count + added, self.most) for count in counts]

    def _count(self, texts: list[str]) -> list[int]:
        encoded = self._tokenizer(texts, verbose=False, return_attention_mask=False)
        return [len(ids) for ids in encoded["input_ids"]]
