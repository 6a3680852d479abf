"""Computes one vector for each image."""

from __future__ import annotations

from typing import Any

import numpy as np

from grampus.domain.huggingface import EMBEDDING_OUTPUT
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.huggingface.cells import read_image
from grampus.tasks.models.loaders.huggingface.pipelines import PipelineModel
from grampus.tasks.models.tensors import Array


class ImageEmbeddings(PipelineModel):
    def _try(self) -> None:
        from PIL import Image

        self._dimensions = len(self._embed(Image.linear_gradient("L").convert("RGB")))

    def _predict(self, cells: list[object], params: dict[str, Any]) -> dict[str, Array]:
        vectors = np.array(self._answer(cells, params), np.float32)
        return {EMBEDDING_OUTPUT: vectors.reshape(len(cells), self._dimensions)}

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        return [self._embed(read_image(cell)) for cell in cells]

    def _embed(self, image: Any) -> Any:
        model = self._pipeline.model
        inputs = self._pipeline.processor(images=image, return_tensors="pt")
        # Models such as CLIP also have a part for texts.
        compute = getattr(model, "get_image_features", model)
        found = compute(**inputs.to(model.device, model.dtype))
        pooled = found.get("image_embeds", found.get("pooler_output"))
        if pooled is None:
            raise TaskFailure(
                "this model has a vector for each patch, but none for a whole image. Add a Python"
                " function that pools them as the model"
            )
        return pooled.flatten().tolist()
