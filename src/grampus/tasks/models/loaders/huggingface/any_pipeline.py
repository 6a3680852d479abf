"""Runs any pipeline that needs no special care, one row at a time."""

from __future__ import annotations

import base64
import io
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import msgspec

from grampus.tasks.failure import TaskFailure, one_line
from grampus.tasks.models.loaders.huggingface.cells import read_image, read_text
from grampus.tasks.models.loaders.huggingface.pipelines import PipelineModel
from grampus.tasks.models.loaders.huggingface.token_limit import TokenLimit, find_limit
from grampus.tasks.wrong_input import WrongInput

_LABELS = "candidate_labels"
#: Bark's pipeline cuts texts here, whatever its tokenizer says.
_BARK_TOKENS = 256


class AnyPipeline(PipelineModel):
    def _try(self) -> None:
        row: Any = "Hello"
        if self._input == "image":
            from PIL import Image

            row = Image.linear_gradient("L").convert("RGB")
        self._call(row, {_LABELS: ["sky"]} if _LABELS in self.param_names else {})

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        if _LABELS in self.param_names:
            if _LABELS not in params:
                raise WrongInput(f'the model needs the param "{_LABELS}", a list of labels')
            has_template = "hypothesis_template" in self.param_names
            default = "This is a photo of {}." if has_template else "{}"
            self._check([*map(params.get("hypothesis_template", default).format, params[_LABELS])])
        read = read_image if self._input == "image" else read_text
        return [self._call(read(cell), params) for cell in cells]

    def _call(self, row: Any, params: dict[str, Any]) -> Any:
        if isinstance(row, str):
            self._check([row])
        return _as_json(self._pipeline(row, **params))

    def _check(self, texts: list[str]) -> None:
        model = self._pipeline.model
        tokenizer = self._pipeline.tokenizer or self._pipeline.processor.tokenizer
        most = _BARK_TOKENS if model.config.model_type == "bark" else find_limit(tokenizer, model)
        counts = TokenLimit(tokenizer, most, "shorten it").count(texts, [False] * len(texts))
        if not (all(texts) and all(counts)):
            raise WrongInput("the text has nothing that the model can read")


class OtherPipeline(AnyPipeline):
    """A pipeline that isn't in `TASKS`, and may be the model's own code.

    Pipelines open strings as paths or URLs. So only one for texts gets any, and never as a param.
    """

    def _try(self) -> None:
        from transformers import pipelines

        advice = "As the model, add a Python function that calls the pipeline"
        own = getattr(self._pipeline.model.config, "custom_pipelines", {}).get(self.task)
        kind = (own or pipelines.check_task(self.task)[1]).get("type", "text")
        if self._input == "text" and kind != "text":
            raise TaskFailure(f"{self.task} takes more than a text. {advice}")
        try:
            super()._try()
        except (ValueError, TypeError, AttributeError, LookupError) as error:
            text = f"{self.task} fails for a single {self._input} ({one_line(error)}). {advice}"
            raise TaskFailure(text) from error
        self.param_names = frozenset(_find_params(self._pipeline._sanitize_parameters)) - {_LABELS}

    def _read_params(self, params: Mapping[str, object]) -> dict[str, Any]:
        try:
            return msgspec.convert(params, dict[str, int | float | bool], strict=False)
        except msgspec.ValidationError:
            raise WrongInput("each param of this model has to be a number, true or false") from None

    def _call(self, row: Any, params: dict[str, Any]) -> Any:
        try:
            return super()._call(row, params)
        except (TypeError, ValueError) as error:
            if not params or isinstance(error, WrongInput):
                raise
            raise WrongInput(f"the model fails with these params: {error}") from error


def _find_params(sort: Any) -> Iterator[str]:
    """Yields the params that a pipeline uses. It has no list of them, and silently drops others, so
    this tries each name in the method that sorts them."""
    code = sort.__code__
    for group in (code.co_varnames, *code.co_consts):
        for name in group if isinstance(group, tuple) else (group,):
            with suppress(TypeError, ValueError, AttributeError):
                if sort(**{name: 0}) != sort(**{name: 1}):
                    yield name


def _as_json(value: Any) -> Any:
    """Tensors become lists, and images become PNG files in base64, as in Hugging Face's API."""
    if isinstance(value, Mapping):
        return {name: _as_json(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [*map(_as_json, value)]
    if hasattr(value, "getpixel"):
        value.save(file := io.BytesIO(), "PNG")
        return base64.b64encode(file.getvalue()).decode()
    return value.tolist() if hasattr(value, "tolist") else value
