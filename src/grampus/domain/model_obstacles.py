"""Tells from its manifest that Grampus can't serve a version."""

from __future__ import annotations

import hashlib
import re

import msgspec

from grampus.domain.huggingface import (
    ADAPTER_CONFIG,
    DESCRIPTION_PATH,
    HuggingFaceModel,
    applied_adapters,
    describe_lost_adapter,
    has_adapter_weights,
)
from grampus.domain.model import NEEDS_PROGRAM, Manifest, ModelFormat

#: Among the exception names of a replica whose model has an obstacle that only loading reveals.
UNSERVABLE = "grampus.Unservable"
NEEDS_BASE = (
    "this is an adapter without its base model. To have Grampus serve it, add it with --base-model"
)
NEEDS_TASK = (
    "this model has none of the tasks that Grampus knows. Add it with --task, or serve it with your"
    " own program: a service with both `model` and `shell`"
)
_MERGE = "Save the result of `model.merge_and_unload()` and the tokenizer into a new folder"
#: Empty files of a version, which record what `model add` has found inside its other files.
DORA_MARK, WRAPPED_MARK = "grampus/dora", "grampus/wrapped-layers"
ALORA_MARK = "grampus/activated-lora"
MARKS = {
    ALORA_MARK: "transformers ignores an activated LoRA adapter, which can't be merged either. As"
    " the model, add a Python class that opens it with peft",
    DORA_MARK: f"transformers loads only a part of a DoRA adapter. {_MERGE}",
    WRAPPED_MARK: "the weights were saved while peft was wrapping the model's layers, so"
    f" transformers would fill them with random numbers. {_MERGE}",
}
_TOKENIZER = re.compile(r"token|vocab|tekken|\.model\Z|\.spm\Z")
_PROCESSOR = re.compile(r"processor_config\.json\Z")
#: The hashes of the descriptions that name no task.
_WITHOUT_TASK = {
    (hashlib.sha256(msgspec.json.encode(HuggingFaceModel("", trust))).hexdigest(),)
    for trust in (False, True)
}


def find_obstacle(manifest: Manifest) -> str:
    """Returns the cause and the fix, or ""."""
    parts = {file.path: file.parts for file in manifest.files}
    if manifest.format is ModelFormat.FILES:
        return NEEDS_BASE if ADAPTER_CONFIG in parts else NEEDS_PROGRAM
    if manifest.format is not ModelFormat.HUGGINGFACE:
        return ""
    if parts.get(DESCRIPTION_PATH) in _WITHOUT_TASK:
        return NEEDS_TASK
    if not all(has_adapter_weights(folder, parts) for folder in applied_adapters(parts)):
        return f"this version {describe_lost_adapter(manifest)}"
    inputs = {each.name for each in manifest.signature.inputs} if manifest.signature else set()
    # transformers would make up a tokenizer that knows no words.
    if inputs & {"text", "question"} and not any(map(_TOKENIZER.search, parts)):
        return _describe_missing("tokenizer")
    if "audio" in inputs and not any(map(_PROCESSOR.search, parts)):
        return _describe_missing("processor")
    return next((text for mark, text in MARKS.items() if mark in parts), "")


def _describe_missing(part: str) -> str:
    return f"the model has no {part}. Call `{part}.save_pretrained` on its folder, and add it again"
