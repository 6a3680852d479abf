"""Lists the params of each task, and checks their values, so that a wrong one isn't blamed on the
model. They have the names that the libraries use, except for `truncate`."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta

from grampus.domain.huggingface import (
    EMBEDDINGS,
    IMAGE_EMBEDDINGS,
    QUESTIONS,
    RANKING,
    TEXT_TO_TEXT,
)
from grampus.tasks.wrong_input import WrongInput

#: Whether an input that is too long is cut, and the variable that sets this for all requests.
TRUNCATE, TRUNCATE_VARIABLE = "truncate", "AUTO_TRUNCATE"
_Count = Annotated[int, Meta(ge=1, le=1_000_000)]
_Share = Annotated[float, Meta(ge=0, le=1)]
_Label = Annotated[str, Meta(min_length=1, max_length=200)]
_Labels = Annotated[list[_Label], Meta(min_length=1, max_length=1000)]
_Template = Annotated[str, Meta(pattern=r"\A[^{}]{0,200}\{\}[^{}]{0,200}\Z")]
_GENERATION = {"max_new_tokens": _Count, "temperature": Annotated[float, Meta(ge=0, le=2)]}
_SEARCH = {**_GENERATION, "num_beams": Annotated[int, Meta(ge=1, le=16)]}
_SCORES = {"top_k": _Count, "function_to_apply": Literal["softmax", "sigmoid", "none"]}

PARAMS: dict[str, dict[str, Any]] = {
    EMBEDDINGS: {TRUNCATE: bool, "prompt_name": str, "normalize_embeddings": bool},
    "text-classification": {TRUNCATE: bool, **_SCORES},
    "token-classification": {
        TRUNCATE: bool,
        "aggregation_strategy": Literal["none", "simple", "first", "average", "max"],
    },
    "zero-shot-classification": {
        TRUNCATE: bool,
        "candidate_labels": _Labels,
        "hypothesis_template": _Template,
        "multi_label": bool,
    },
    "fill-mask": {"top_k": Annotated[int, Meta(ge=1, le=1000)]},
    "text-generation": _GENERATION,
    "image-classification": _SCORES,
    "object-detection": {"threshold": _Share},
    "automatic-speech-recognition": {"return_timestamps": bool, "language": str, TRUNCATE: bool},
    "audio-classification": {TRUNCATE: bool, **_SCORES},
    RANKING: {TRUNCATE: bool},
    QUESTIONS: {"max_answer_len": _Count, "handle_impossible_answer": bool},
    TEXT_TO_TEXT: {TRUNCATE: bool, **_SEARCH, "src_lang": _Label, "tgt_lang": _Label},
    IMAGE_EMBEDDINGS: {},
    "image-to-text": _SEARCH,
    "image-text-to-text": _SEARCH,
    "zero-shot-image-classification": {
        "candidate_labels": _Labels,
        "hypothesis_template": _Template,
    },
    "zero-shot-object-detection": {"candidate_labels": _Labels, "threshold": _Share},
    "image-segmentation": {"threshold": _Share, "mask_threshold": _Share},
    "depth-estimation": {},
    "text-to-audio": {},
}


def read_params(task: str, params: Mapping[str, object] | None) -> dict[str, Any]:
    """Returns the values of params whose names have been checked. Raises WrongInput."""
    found = {}
    for name, value in (params or {}).items():
        try:
            found[name] = msgspec.convert(value, PARAMS[task][name], strict=False)
        except msgspec.ValidationError as error:
            raise WrongInput(f"the param {name!r} is invalid: {error}") from None
    return found


def truncates_by_default() -> bool:
    return os.environ.get(TRUNCATE_VARIABLE, "").lower() in ("1", "true")
