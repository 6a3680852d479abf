"""Runs the pipelines of transformers. The answer for a row is the pipeline's own."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from typing import Any

from grampus.domain.huggingface import TEXT_PAIR, OtherInput
from grampus.tasks.models.loaders.huggingface.cells import read_image, read_pair, read_text
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE, truncates_by_default
from grampus.tasks.models.loaders.huggingface.token_limit import CUT_IT, TokenLimit, find_limit
from grampus.tasks.models.objects import is_close, object_array, plain
from grampus.tasks.models.tensors import UNNAMED_OUTPUT, Array
from grampus.tasks.wrong_input import WrongInput

#: The most rows in one forward pass.
BATCH_ROWS = 32
#: The library's default for `max_new_tokens`.
NEW_TOKENS = 256


class PipelineModel(LibraryModel):
    def __init__(self, task: str, pipeline: Any, takes: OtherInput = None) -> None:
        super().__init__(task, takes)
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


class TextModel(PipelineModel):
    def _try(self) -> None:
        tokenizer = self._pipeline.tokenizer
        # The pipelines cut at this length, which many saved tokenizers don't record.
        tokenizer.model_max_length = find_limit(tokenizer, self._pipeline.model)
        advice = CUT_IT if TRUNCATE in self.param_names else "shorten it"
        self._limit = TokenLimit(tokenizer, tokenizer.model_max_length, advice)
        word = tokenizer.mask_token if self.task == "fill-mask" else "Paris"
        texts = [f"I like {word}.", f"Anna had never been to {word} before she took the job there."]
        if self.task == "zero-shot-classification":
            self._answer([texts[0]], {"candidate_labels": ["travel"]})
        else:
            self._try_batch(texts)

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        texts, pairs = zip(*map(read_pair, cells), strict=True)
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
        counts = self._limit.count(texts, [may_cut] * len(texts), added, pairs)
        rows = [
            text if pair is None else {"text": text, TEXT_PAIR: pair}
            for text, pair in zip(texts, pairs, strict=True)
        ]
        # Texts of similar length need the least padding.
        order = sorted(range(len(texts)), key=counts.__getitem__)
        found = self._pipeline([rows[row] for row in order], batch_size=self._batch_rows, **params)
        if self.task == "fill-mask" and len(texts) == 1:
            found = [found]  # This pipeline unwraps a list of one.
        by_row = dict(zip(order, found, strict=True))
        return [by_row[row] for row in range(len(texts))]

    def _count_hypothesis(self, texts: Sequence[str], params: dict[str, Any]) -> int:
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
        if longest + tokenizer.num_special_tokens_to_add(True) >= self._limit.most:
            raise WrongInput("the longest label leaves no room for the text: shorten it")
        return int(longest + joints)


class GenerationModel(PipelineModel):
    """A chat model gets each text as a user's message. Other models continue it."""

    def _try(self) -> None:
        self._most = find_limit(self._pipeline.tokenizer, self._pipeline.model)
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


class ImageModel(PipelineModel):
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
