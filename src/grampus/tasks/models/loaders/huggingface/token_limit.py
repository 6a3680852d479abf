"""Refuses a text with more tokens than a model takes, unless the caller wants it cut.

Some libraries fail on such a text, and others silently ignore its end.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import zip_longest
from typing import Any

from grampus.tasks.wrong_input import WrongInput

#: A tokenizer without a limit has a huge number in its place.
UNLIMITED = 10**9
#: Of a huge text, only this many characters per allowed token are tokenized at first.
_CHARACTERS_PER_TOKEN = 64
CUT_IT = 'shorten it, or send the param "truncate": true to use only its beginning'
#: What configurations call the number of positions.
_LENGTHS = ("max_position_embeddings", "max_encoder_position_embeddings", "max_seq_len")


def find_limit(tokenizer: Any, model: Any) -> int:
    """Returns how many tokens a model of transformers takes."""
    return int(min(tokenizer.model_max_length, read_context(model.config), count_positions(model)))


def read_context(config: Any) -> int:
    """Returns the number of positions that a model's configuration records."""
    lengths = (getattr(config.get_text_config(), name, None) for name in _LENGTHS)
    return next((each for each in lengths if isinstance(each, int) and each > 0), UNLIMITED)


def count_positions(model: Any) -> int:
    """Returns the limit of a model whose positions begin after the one for padding. RoBERTa, for
    example, records 514 positions, and takes 512 tokens."""
    limits = (
        len(table.weight) - table.padding_idx - 1
        for name, table in model.named_modules()
        if name.endswith(".position_embeddings") and getattr(table, "padding_idx", None) is not None
    )
    return min(limits, default=UNLIMITED)


class TokenLimit:
    def __init__(self, tokenizer: Any, most: int | None, advice: str = CUT_IT) -> None:
        self._tokenizer = tokenizer
        self._advice = advice
        self.most = most or UNLIMITED

    def count(
        self,
        texts: Sequence[str],
        may_cut: Sequence[bool],
        added: int = 0,
        pairs: Sequence[str | None] = (),
    ) -> list[int]:
        """Returns how many tokens of each text the model sees, with its second text in `pairs`.
        `added` is the number of tokens that it gets besides. Raises WrongInput."""
        enough = self.most * _CHARACTERS_PER_TOKEN
        counts = self._count([text[:enough] for text in texts])
        for row, (text, pair) in enumerate(zip_longest(texts, pairs)):
            if pair:
                counts[row] = self._count_one(text[:enough], pair[:enough])
            is_partial = max(len(text), len(pair or "")) > enough
            if is_partial and counts[row] + added <= self.most:
                counts[row], is_partial = self._count_one(text, pair), False
            if counts[row] + added > self.most and not may_cut[row]:
                what = "pair" if pair else "text"
                which = f"{what} {row + 1} of {len(texts)}" if len(texts) > 1 else f"the {what}"
                has = f"more than {counts[row]}" if is_partial else counts[row]
                raise WrongInput(
                    f"{which} has {has} tokens, but the model takes at most {self.most - added}:"
                    f" {self._advice}"
                )
        return [min(count + added, self.most) for count in counts]

    def _count_one(self, text: str, pair: str | None) -> int:
        return self._count([text], text_pair=[pair] if pair else None)[0]

    def _count(self, texts: list[str], **options: Any) -> list[int]:
        encoded = self._tokenizer(texts, verbose=False, return_attention_mask=False, **options)
        return [len(ids) for ids in encoded["input_ids"]]
