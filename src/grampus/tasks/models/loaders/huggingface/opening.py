"""Chooses the library that opens a Hugging Face model, and keeps it away from the hub."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import msgspec

from grampus.domain.huggingface import (
    EMBEDDINGS,
    GENERATION,
    IMAGE_EMBEDDINGS,
    QUESTIONS,
    RANKING,
    TASKS,
    TEXT_TO_TEXT,
    HuggingFaceModel,
    describe_task,
)
from grampus.domain.model_obstacles import find_obstacle
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.huggingface.adapters import check_adapters
from grampus.tasks.models.loaders.huggingface.any_pipeline import AnyPipeline, OtherPipeline
from grampus.tasks.models.loaders.huggingface.bare_model import BareModel
from grampus.tasks.models.loaders.huggingface.image_embeddings import ImageEmbeddings
from grampus.tasks.models.loaders.huggingface.pipelines import (
    GenerationModel,
    ImageModel,
    TextModel,
)
from grampus.tasks.models.loaders.huggingface.questions import QuestionModel
from grampus.tasks.models.loaders.huggingface.random_weights import refuse_random_weights
from grampus.tasks.models.loaders.huggingface.reranker import Reranker
from grampus.tasks.models.loaders.huggingface.sequences import ImageToText, TextToText
from grampus.tasks.models.model import Model, ModelFolder

#: The tasks that need more than `AnyPipeline` does.
_KINDS: dict[str, Callable[[str, Any], Model]] = {
    "text-classification": TextModel,
    "token-classification": TextModel,
    "zero-shot-classification": TextModel,
    "fill-mask": TextModel,
    GENERATION: GenerationModel,
    QUESTIONS: QuestionModel,
    TEXT_TO_TEXT: TextToText,
    "image-classification": ImageModel,
    "object-detection": ImageModel,
    IMAGE_EMBEDDINGS: ImageEmbeddings,
    "image-to-text": ImageToText,
    "image-text-to-text": ImageToText,
}


def read_description(version: ModelFolder) -> HuggingFaceModel:
    """Raises TaskFailure if Grampus can't serve the model's task, or apply its adapter."""
    description = msgspec.json.decode(version.entry.read_bytes(), type=HuggingFaceModel)
    if obstacle := find_obstacle(version.manifest):
        raise TaskFailure(obstacle)
    if description.task not in TASKS and not description.takes:
        raise TaskFailure(f"the task {description.task} needs a newer Grampus on this machine")
    check_adapters(version, has_own_code=description.trust_remote_code)
    return description


def open_huggingface(version: ModelFolder) -> Model:
    description = read_description(version)
    with offline():
        if description.task == EMBEDDINGS:
            from grampus.tasks.models.loaders.huggingface.embeddings import EmbeddingModel

            return EmbeddingModel(version, description)
        if description.task == RANKING:
            return Reranker(version, description)
        return open_pipeline(version, description)


def open_pipeline(version: ModelFolder, description: HuggingFaceModel) -> Model:
    import transformers

    def load() -> Any:
        folder, trust = str(version.files), description.trust_remote_code
        if (task := describe_task(description.task, description.takes)).auto_class:
            return BareModel(task, folder, trust_remote_code=trust)
        return transformers.pipeline(description.task, folder, trust_remote_code=trust)

    pipeline = load()
    with refuse_random_weights(pipeline.model, lambda: load().model):
        if description.takes:
            return OtherPipeline(description.task, pipeline, description.takes)
        return _try_pipeline(description.task, pipeline)


def _try_pipeline(task: str, pipeline: Any) -> Model:
    """Returns the model, which has answered a few made-up rows."""
    if TASKS[task].takes != "audio":
        return _KINDS.get(task, AnyPipeline)(task, pipeline)
    # Only these models have PyAV.
    from grampus.tasks.models.loaders.huggingface.audio_pipelines import SoundModel, SpeechModel

    return (SoundModel if task == "audio-classification" else SpeechModel)(task, pipeline)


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
