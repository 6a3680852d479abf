"""Chooses the library that opens a Hugging Face model, and keeps it away from the hub."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import msgspec

from grampus.domain.huggingface import EMBEDDINGS, TASKS, HuggingFaceModel
from grampus.domain.model import NEEDS_PROGRAM
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.huggingface.adapters import check_adapters, check_base_weights
from grampus.tasks.models.loaders.huggingface.pipelines import (
    GenerationModel,
    ImageModel,
    TextModel,
)
from grampus.tasks.models.loaders.huggingface.random_weights import refuse_random_weights
from grampus.tasks.models.model import Model, ModelFolder


def read_description(version: ModelFolder) -> HuggingFaceModel:
    """Raises TaskFailure if Grampus can't serve the model's task, or apply its adapter."""
    description = msgspec.json.decode(version.entry.read_bytes(), type=HuggingFaceModel)
    if description.task not in TASKS:
        raise TaskFailure(NEEDS_PROGRAM)
    check_adapters(version)
    if not description.trust_remote_code:  # A model's own code may wrap its layers again.
        check_base_weights(version)
    return description


def open_huggingface(version: ModelFolder) -> Model:
    description = read_description(version)
    with offline():
        if description.task == EMBEDDINGS:
            from grampus.tasks.models.loaders.huggingface.embeddings import EmbeddingModel

            return EmbeddingModel(version, description)
        return open_pipeline(version, description)


def open_pipeline(version: ModelFolder, description: HuggingFaceModel) -> Model:
    import transformers

    def load() -> Any:
        return transformers.pipeline(
            description.task, str(version.files), trust_remote_code=description.trust_remote_code
        )

    pipeline = load()
    with refuse_random_weights(pipeline.model, lambda: load().model):
        return _try_pipeline(description.task, pipeline)


def _try_pipeline(task: str, pipeline: Any) -> Model:
    """Returns the model, which has answered a few made-up rows."""
    if task == "text-generation":
        return GenerationModel(task, pipeline)
    match TASKS[task].takes:
        case "text":
            return TextModel(task, pipeline)
        case "image":
            return ImageModel(task, pipeline)
        case "audio":
            # Only these models have PyAV.
            from grampus.tasks.models.loaders.huggingface.audio_pipelines import (
                SoundModel,
                SpeechModel,
            )

            kind = SoundModel if task == "audio-classification" else SpeechModel
            return kind(task, pipeline)


@contextmanager
def offline() -> Iterator[None]:
    """Turns on `HF_HUB_OFFLINE` and hides progress bars, but only for the block: a program that
    calls `models.load` may download other models afterwards."""
    os.environ.setdefault("HF_HUB_DISABLE_TELEMETRY", "1")
    from huggingface_hub import constants
    from transformers.utils import logging

    was_offline, had_bars = constants.HF_HUB_OFFLINE, logging.is_progress_bar_enabled()
    constants.HF_HUB_OFFLINE = True
    logging.disable_progress_bar()
    try:
        yield
    finally:
        constants.HF_HUB_OFFLINE = was_offline
        if had_bars:
            logging.enable_progress_bar()
