"""Writes a text for a text or an image: translations, summaries, captions and the like."""

from __future__ import annotations

from typing import Any

from grampus.tasks.models.loaders.huggingface.cells import Pair, read_image, read_text
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE, truncates_by_default
from grampus.tasks.models.loaders.huggingface.pipelines import PipelineModel
from grampus.tasks.models.loaders.huggingface.token_limit import (
    TokenLimit,
    find_limit,
    read_context,
)
from grampus.tasks.wrong_input import WrongInput

#: For a model without a limit of its own. The library would stop after 20 tokens.
_NEW_TOKENS = 1024
#: No request may keep a replica busy for more tokens than this.
_MAX_NEW_TOKENS = 16_384


class _Writer(PipelineModel):
    def _write(self, inputs: Any, params: dict[str, Any], prompt: int = 1) -> dict[str, str]:
        """`prompt` is the number of tokens with which the model's output begins."""
        model, options = self._pipeline.model, dict(params)
        config, room = model.generation_config, read_context(model.config) - prompt
        if room < 1:
            raise WrongInput(f"the input has {prompt} tokens, and leaves no room for an answer")
        room = min(room, _MAX_NEW_TOKENS)
        own = config.max_new_tokens or max((config.max_length or 0) - prompt, 0) or _NEW_TOKENS
        most = options.setdefault("max_new_tokens", min(own, room))
        if most > room:
            raise WrongInput(f"max_new_tokens can be at most {room}")
        if (temperature := options.pop("temperature", None)) is not None:
            options["do_sample"] = temperature > 1e-4
            options |= {"temperature": temperature} if options["do_sample"] else {}
        tokens = model.generate(**inputs.to(model.device), **options)[0][prompt:]
        return {
            "generated_text": self._pipeline.tokenizer.decode(tokens, skip_special_tokens=True),
            "finish_reason": "length" if len(tokens) >= most else "stop",
        }


class TextToText(_Writer):
    def _try(self) -> None:
        tokenizer, model = self._pipeline.tokenizer, self._pipeline.model
        self._limit = TokenLimit(tokenizer, find_limit(tokenizer, model))
        self._source = getattr(tokenizer, "src_lang", None)
        self._write(self._encode("Hello"), {"max_new_tokens": 1})

    def _encode(self, text: str) -> Any:
        return self._pipeline.tokenizer(
            text, truncation=True, max_length=self._limit.most, return_tensors="pt",
            return_token_type_ids=False,
        )  # fmt: skip

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        texts = [*map(read_text, cells)]
        if not all(texts):
            raise WrongInput("the text is empty")
        params |= self._set_languages(params.pop("src_lang", None), params.pop("tgt_lang", None))
        self._limit.count(texts, [params.pop(TRUNCATE, truncates_by_default())] * len(texts))
        return [self._write(self._encode(text), params) for text in texts]

    def _set_languages(self, source: str | None, target: str | None) -> dict[str, int]:
        """Returns options for `generate`. Without them, a model such as NLLB picks any language."""
        if self._source is None:
            if source or target:
                raise WrongInput("this model has no choice of language")
            return {}
        config = self._pipeline.model.generation_config
        starts_with_language = config.decoder_start_token_id != config.eos_token_id
        if not (starts_with_language or config.forced_bos_token_id or (source and target)):
            raise WrongInput('the model needs the params "src_lang" and "tgt_lang"')
        if source:
            self._find_language(source)
        self._pipeline.tokenizer.src_lang = source or self._source
        name = "decoder_start_token_id" if starts_with_language else "forced_bos_token_id"
        return {name: self._find_language(target)} if target else {}

    def _find_language(self, code: str) -> int:
        tokenizer = self._pipeline.tokenizer
        known = getattr(tokenizer, "lang_code_to_id", None) or tokenizer.get_added_vocab()
        if code not in known:
            text = f"the model knows no language {code[:80]!r}: use a code such as {self._source}"
            raise WrongInput(text)
        return int(known[code])


class ImageToText(_Writer):
    """A model with a chat template gets the image and a text as a user's message."""

    def _try(self) -> None:
        from PIL import Image

        text = "What is this?" if self.task == "image-text-to-text" else None
        self._describe(Image.linear_gradient("L").convert("RGB"), text, {"max_new_tokens": 1})

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        return [
            self._describe(read_image(cell[0]), read_text(cell[1]), params)
            if isinstance(cell, Pair)
            else self._describe(read_image(cell), None, params)
            for cell in cells
        ]

    def _describe(self, image: Any, text: str | None, params: dict[str, Any]) -> dict[str, str]:
        processor, model = self._pipeline.processor, self._pipeline.model
        if text is None:
            inputs = processor(images=image, return_tensors="pt")
        else:
            if (mark := str(getattr(processor, "image_token", ""))) and mark in text:
                raise WrongInput(f"the text may not contain {mark}")
            content = [{"type": "image", "image": image}, {"type": "text", "text": text}]
            inputs = processor.apply_chat_template(
                [{"role": "user", "content": content}], add_generation_prompt=True, tokenize=True,
                return_dict=True, return_tensors="pt",
            )  # fmt: skip
        is_repeated = "input_ids" in inputs and not model.config.is_encoder_decoder
        prompt = len(inputs["input_ids"][0]) if is_repeated else 1
        return self._write(inputs.to(model.dtype), params, prompt)
