"""Opens the model of a replica, which differs from `models.load` for chat and embeddings."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from grampus.domain.model import Manifest, ModelFormat
from grampus.serving.computation import Predict
from grampus.serving.settings import Settings
from grampus.tasks.models.model import Model, ModelFolder
from grampus.tasks.models.opening import open_model


def open_for_replica(
    settings: Settings, manifest: Manifest, stack: ExitStack, end: Callable[[str], None]
) -> Model:
    """Returns the model. If it has a child process, `stack` stops it, and `end` is called with the
    reason if it dies."""
    if manifest.format == ModelFormat.HUGGINGFACE:
        from grampus.serving.openai.chat_model import is_chat_model, open_chat_model

        version = ModelFolder(settings.folder, manifest)
        if is_chat_model(version):
            model = open_chat_model(version, end, batches=settings.batch > 1)
            model.strict = manifest.strict
            stack.callback(model.engine.stop)
            return model
    return open_model(settings.folder, settings.threads)


def find_predict(manifest: Manifest, model: Model) -> Predict:
    """Returns the function that computes a batch."""
    if manifest.format == ModelFormat.HUGGINGFACE:
        from grampus.serving.openai.embeddings import predict_or_embed
        from grampus.tasks.models.loaders.huggingface.embeddings import EmbeddingModel

        if isinstance(model, EmbeddingModel):
            return partial(predict_or_embed, model)
    return model.predict
