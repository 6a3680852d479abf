"""Runs the pipelines of transformers. The answer for a row is the pipeline's own."""

from __future__ import annotations

import math
from abc import abstractmethod
from typing import Any

import numpy as np

from grampus.domain.huggingface import TASKS, HuggingFaceModel
from grampus.tasks.models.loaders.huggingface.cells import read_audio, read_image, read_text
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE, truncates_by_default
from grampus.tasks.models.loaders.huggingface.token_limit import CUT_IT, TokenLimit, find_limit
from grampus.tasks.models.model import ModelFolder
from grampus.tasks.models.objects import object_array, plain
from grampus.tasks.models.tensors import UNNAMED_OUTPUT, Array
from grampus.tasks.wrong_input import WrongInput

#: The most rows in one forward pass.
BATCH_ROWS = 32
#: The length in seconds that Whisper takes at once. Longer speech is transcribed in pieces.
_PIECE_S = 30
_MAX_SPEECH_S, _MAX_SOUND_S = 3600, 120
#: The library's default for `max_new_tokens`.
NEW_TOKENS = 256


def open_pipeline(version: ModelFolder, description: HuggingFaceModel) -> PipelineModel:
    import transformers

    task = description.task
    pipeline = transformers.pipeline(
        task, str(version.files), trust_remote_code=description.trust_remote_code
    )
    if task == "text-generation":
        return _Generation(task, pipeline)
    match TASKS[task].takes:
        case "text":
            return _Texts(task, pipeline)
        case "image":
            return _Images(task, pipeline)
        case "audio":
            return _Audio(task, pipeline)


class PipelineModel(LibraryModel):
    def __init__(self, task: str, pipeline: Any) -> None:
        super().__init__(task)
        self._pipeline = pipeline
        self.gpus_used = int(pipeline.device.type != "cpu")
        self._batch_rows = 1
        self._try()
        # Requests that gain nothing from a batch should rather go to another replica.
        self.is_row_wise = self._batch_rows > 1

    def _predict(self, cells: list[object], params: dict[str, Any]) -> dict[str, Array]:
        answers = self._answer(cells, params) if cells else []
        return {UNNAMED_OUTPUT: object_array(map(plain, answers))}

    @abstractmethod
    def _try(self) -> None:
        """Computes made-up rows, so that a broken model fails before its first request."""

    @abstractmethod
    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]: ...

    def _try_batch(self, rows: list[Any]) -> None:
        """Turns on batches if these rows of different sizes get the same answers in one."""
        alone = plain(self._pipeline(rows, batch_size=1))
        try:
            together = plain(self._pipeline(rows, batch_size=len(rows)))
        except (ValueError, RuntimeError):  # For example, the tokenizer can't pad.
            return
        tolerance = 1e-4 if self._pipeline.model.dtype.itemsize >= 4 else 2e-2
        if is_close(alone, together, tolerance):
            self._batch_rows = BATCH_ROWS


def is_close(one: Any, other: Any, tolerance: float) -> bool:
    """Returns True if two answers differ only by rounding."""
    if isinstance(one, dict) and isinstance(other, dict):
        return is_close([*map(list, one.items())], [*map(list, other.items())], tolerance)
    if isinstance(one, list) and isinstance(other, list):
        pairs = zip(one, other, strict=False)
        return len(one) == len(other) and all(is_close(a, b, tolerance) for a, b in pairs)
    if isinstance(one, float) and isinstance(other, float):
        return math.isclose(one, other, rel_tol=tolerance, abs_tol=tolerance)
    return bool(one == other)


class _Texts(PipelineModel):
    def _try(self) -> None:
        tokenizer = self._pipeline.tokenizer
        # The pipelines cut at this length, which many saved tokenizers don't record.
        tokenizer.model_max_length = find_limit(tokenizer, self._pipeline.model.config)
        advice = CUT_IT if TRUNCATE in self.param_names else "shorten it"
        self._limit = TokenLimit(tokenizer, tokenizer.model_max_length, advice)
        word = tokenizer.mask_token if self.task == "fill-mask" else "Paris"
        texts = [f"I like {word}.", f"Anna had never been to {word} before she took the job there."]
        if self.task == "zero-shot-classification":
            self._answer([texts[0]], {"candidate_labels": ["travel"]})
        else:
            self._try_batch(texts)

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        texts = [read_text(cell) for cell in cells]
        may_cut = TRUNCATE in self.param_names and params.pop(TRUNCATE, truncates_by_default())
        added = 0
        if self.task == "text-classification":
            params["truncation"] = True
        elif self.task == "zero-shot-classification":
            added = self._count_hypothesis(texts, params)
        elif self.task == "fill-mask":
            mask = self._pipeline.tokenizer.mask_token
            if not all(mask in text for text in texts):
                raise WrongInput(f"each text needs {mask} in the place that the model fills")
        counts = self._limit.count(texts, [may_cut] * len(texts), added)
        # Texts of similar length need the least padding.
        order = sorted(range(len(texts)), key=counts.__getitem__)
        found = self._pipeline([texts[row] for row in order], batch_size=self._batch_rows, **params)
        if self.task == "fill-mask" and len(texts) == 1:
            found = [found]  # This pipeline unwraps a list of one.
        by_row = dict(zip(order, found, strict=True))
        return [by_row[row] for row in range(len(texts))]

    def _count_hypothesis(self, texts: list[str], params: dict[str, Any]) -> int:
        """Returns how many tokens the longest label adds to a text."""
        if "candidate_labels" not in params:
            raise WrongInput('the model needs the param "candidate_labels", a list of labels')
        if not all(texts):
            raise WrongInput("the text is empty")
        template = params.get("hypothesis_template", "This example is {}.")
        hypotheses = [template.format(label) for label in params["candidate_labels"]]
        tokenizer = self._pipeline.tokenizer
        longest = max(map(len, tokenizer(hypotheses, add_special_tokens=False)["input_ids"]))
        joints = tokenizer.num_special_tokens_to_add(True) - tokenizer.num_special_tokens_to_add()
        return int(longest + joints)


class _Generation(PipelineModel):
    """A chat model gets each text as a user's message. Other models continue it."""

    def _try(self) -> None:
        self._most = find_limit(self._pipeline.tokenizer, self._pipeline.model.config)
        self._answer(["Hello"], {"max_new_tokens": 1})

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        return [self._generate(read_text(cell), params) for cell in cells]

    def _generate(self, text: str, params: dict[str, Any]) -> dict[str, str]:
        tokenizer = self._pipeline.tokenizer
        if not text:
            raise WrongInput("the text is empty")
        prompt: Any = text
        if tokenizer.chat_template:
            prompt = [{"role": "user", "content": text}]
            text = tokenizer.apply_chat_template(prompt, add_generation_prompt=True, tokenize=False)
        limit = TokenLimit(tokenizer, self._most, "shorten it, or lower max_new_tokens")
        asked = params.get("max_new_tokens", 1)
        if asked >= self._most:
            raise WrongInput(f"max_new_tokens has to be less than {self._most}")
        room = self._most - limit.count([text], [False], asked)[0] + asked
        options = {"max_new_tokens": params.get("max_new_tokens", min(NEW_TOKENS, room))}
        if (temperature := params.get("temperature")) is not None:
            options["do_sample"] = temperature > 0
            if temperature > 0:
                options["temperature"] = temperature
        (answer,) = self._pipeline(prompt, return_full_text=False, **options)
        return {"generated_text": answer["generated_text"]}


class _Images(PipelineModel):
    def _try(self) -> None:
        from PIL import Image

        images = [Image.linear_gradient("L").resize(size) for size in ((96, 64), (64, 80))]
        if self.task == "object-detection":  # Padding would move its boxes.
            self._pipeline(images[0])
        else:
            self._try_batch(images)

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        from transformers import Pipeline

        # The base class takes one image at a time from a generator, and keeps only its tensor.
        images = (read_image(cell) for cell in cells)
        found = Pipeline.__call__(self._pipeline, images, batch_size=self._batch_rows, **params)
        return list(found)


class _Audio(PipelineModel):
    """Rows never share a forward pass, because padding changes the answers of many such models."""

    def _try(self) -> None:
        self._rate = self._pipeline.feature_extractor.sampling_rate
        self._is_whisper = self._pipeline.model.config.model_type == "whisper"
        is_speech = self.task == "automatic-speech-recognition"
        self._max_seconds = _MAX_SPEECH_S if is_speech else _MAX_SOUND_S
        short = {"generate_kwargs": {"max_new_tokens": 1}} if is_speech and self._is_whisper else {}
        self._pipeline(np.zeros(self._rate, np.float32), **short)

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        rows = (read_audio(cell, self._rate, self._max_seconds) for cell in cells)
        if self.task == "audio-classification":
            return [self._pipeline(samples, **params) for samples in rows]
        return [self._transcribe(samples, **params) for samples in rows]

    def _transcribe(
        self, samples: Array, return_timestamps: bool = False, language: str | None = None
    ) -> dict[str, Any]:
        is_long = len(samples) > _PIECE_S * self._rate
        options: dict[str, Any] = {}
        if language is not None:
            options["generate_kwargs"] = {"language": self._check_language(language)}
        if self._is_whisper:
            # Whisper finds the start of the next piece by its timestamps.
            if return_timestamps or is_long:
                options["return_timestamps"] = True
        elif self._pipeline.type.startswith("ctc"):
            if return_timestamps:
                options["return_timestamps"] = "word"
            if is_long:
                options["chunk_length_s"] = _PIECE_S
        elif return_timestamps:
            raise WrongInput("this model can't return timestamps")
        answer = self._pipeline(samples, **options)
        return dict(answer) if return_timestamps else {"text": answer["text"]}

    def _check_language(self, language: str) -> str:
        config = getattr(self._pipeline.model, "generation_config", None)
        known = getattr(config, "lang_to_id", None) or ()
        if not known or not getattr(config, "is_multilingual", True):
            raise WrongInput("this model has no choice of language")
        if f"<|{language}|>" not in known:
            raise WrongInput(
                f"the model knows no language {language[:80]!r}: use a code such as en"
            )
        return language
