"""Joins an adapter, such as LoRA, and its base model into one version."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from grampus.domain.huggingface import ADAPTER_CONFIG, applied_adapters
from grampus.domain.model_obstacles import NEEDS_BASE
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.huggingface_folder import read_json
from grampus.sdk.models.formats.weight_files import is_huggingface
from grampus.sdk.models.model_files import SourceFile, display, list_model_files

#: Files of the base that would override those of the adapter's own tokenizer.
_TOKENIZER = re.compile(r"(tokenizer|added_tokens|special_tokens_map|chat_template)\.(json|jinja)")
_VOCABULARY = re.compile(r"tokenizer\.json|vocab\.\w+|[^/]*\.model")
REPOSITORY = re.compile(r"\w[\w.-]*/\w[\w.-]*")


def with_base(folder: Path, files: Sequence[SourceFile], base: Path) -> list[SourceFile]:
    """Returns the adapter's files, and those of the base that it lacks. Raises InvalidInput."""
    own = {each.path for each in files}
    if ADAPTER_CONFIG not in own or is_huggingface([each for each in own if "/" not in each]):
        text = "--base-model is only for an adapter that was saved without its base model"
        raise InvalidInput([Problem(text, display(folder))])
    others = {each.path: each for each in list_model_files(base)} if base.is_dir() else {}
    if not is_huggingface(others) or applied_adapters(others):
        text = "the base has to be a Hugging Face model without an adapter of its own"
        raise InvalidInput([Problem(text, display(base), allowed="a folder, or hf://OWNER/REPO")])
    if any(map(_VOCABULARY.fullmatch, own)):
        own |= set(filter(_TOKENIZER.fullmatch, others))
    return [*files, *(each for path, each in others.items() if path not in own)]


def suggest_base(folder: Path) -> str:
    """Returns the note for an adapter that was added alone."""
    config = read_json(folder / ADAPTER_CONFIG, dict)
    name, revision = str(config.get("base_model_name_or_path") or ""), config.get("revision")
    if name and Path(name).is_dir():
        return f"{NEEDS_BASE} {name}"
    if REPOSITORY.fullmatch(name):
        return f"{NEEDS_BASE} hf://{name}" + (f"@{revision}" if revision else "")
    return f"{NEEDS_BASE} and the folder or hf:// address of {name or 'that model'}"
