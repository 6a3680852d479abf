"""Runs chats in the continuous batch of transformers, in the engine's process.

By itself, that batch ignores `stop`, `logit_bias`, a model's repetition penalty, and often the
temperature. So it only computes scores, and each chat chooses its own tokens.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

import torch
from transformers import ContinuousBatchingConfig, GenerationConfig
from transformers.cli.serving.utils import CBGenerateRunner, GenerateRunner
from transformers.generation.continuous_batching.cb_logits_processors import (
    ContinuousBatchingLogitsProcessor,
    ContinuousBatchingLogitsProcessorList,
)

from grampus.serving.openai.batch_rules import (
    CACHE_TOKENS,
    MAX_CHATS,
    count_batched_tokens,
    find_obstacle,
)

#: Long prompts are read in pieces of this many tokens, so that other answers keep coming.
_STEP_TOKENS = 256
#: The longest stop sequence has no more bytes than this, and so no more tokens.
_STOP_TOKENS = 800
_TRIAL_S = 600
_Finished = list[tuple[int, Any]]


class _Chat:
    """Chooses the tokens of one answer as `generate` does, but with its own random numbers."""

    def __init__(
        self, model: Any, tokenizer: Any, prompt: list[int], options: dict[str, Any]
    ) -> None:
        self.prompt, self.options = prompt, options
        self.answer: list[int] = []
        self.error: Exception | None = None
        self._tokenizer = tokenizer
        self._random = torch.Generator().manual_seed(options["seed"])
        given = {name: v for name, v in options.items() if v is not None and name != "seed"}
        self._config, _ = model._prepare_generation_config(None, **given)
        self._config.max_length = len(prompt) + options["max_new_tokens"]
        model._prepare_special_tokens(self._config, True, device="cpu")
        self._process = model._get_logits_processor(
            self._config, len(prompt), torch.tensor([prompt]), device="cpu"
        )
        ends = self._config.eos_token_id
        self.ends: list[int] = [ends] if isinstance(ends, int) else ends or []
        is_plain = self._config.get_generation_mode() in ("greedy_search", "sample")
        # A token that only the tokenizer knows would fail the whole batch.
        is_known = bool(prompt) and max(prompt) < model.config.get_text_config().vocab_size
        self.fits_batch = is_plain and is_known and bool(self.ends)

    def choose(self, scores: Any) -> int:
        try:
            return self._choose(scores)
        except (ValueError, RuntimeError) as error:  # It would end all other chats too.
            self.error = error
            return self.ends[0]

    def _choose(self, scores: Any) -> int:
        scores = self._process(torch.tensor([self.prompt + self.answer]), scores[None].cpu())[0]
        if self._has_stopped():
            token = self.ends[0]
        elif self._config.do_sample:
            token = int(torch.multinomial(scores.softmax(-1), 1, generator=self._random))
        else:
            token = int(scores.argmax())
        self.answer.append(token)
        return token

    def count_left(self) -> int:
        if self.answer[-1] in self.ends or self._has_stopped():
            return 0
        return int(self.options["max_new_tokens"]) - len(self.answer)

    def _has_stopped(self) -> bool:
        stops = self._config.stop_strings or ()
        text = self._tokenizer.decode(self.answer[-_STOP_TOKENS:]) if stops else ""
        return any(stop in text for stop in ([stops] if isinstance(stops, str) else stops))


class _OwnChoice(ContinuousBatchingLogitsProcessor):  # type: ignore[misc]
    """Gives the best score to the token that each request's `choose` returns."""

    def __init__(self) -> None:
        self.supported_kwargs, self.ignored_kwargs = {"choose": object}, ()
        self._choosers: list[Callable[[Any], int]] = []

    def fill_defaults(self, tensor: Any) -> None:
        tensor.zero_()

    def prepare_tensor_args(self, requests: list[Any]) -> Any:
        self._choosers = [each.state.logit_processor_kwargs["choose"] for each in requests]
        return torch.zeros(len(requests), dtype=torch.int32)

    def __call__(self, scores: Any, _: Any) -> Any:
        chosen = torch.zeros_like(scores)
        for row, choose in enumerate(self._choosers):
            chosen[row, choose(scores[row])] = 1
        return chosen


class BatchRunner(CBGenerateRunner):  # type: ignore[misc]
    def __init__(self, model: Any, tokenizer: Any, send_results: Callable[..., None]) -> None:
        """Raises an exception if the model can't be batched."""
        if obstacle := find_obstacle(model.config):
            raise ValueError(obstacle)
        self._chats: dict[int, _Chat] = {}
        #: The beginnings of the answers that have left the batch.
        self._begun: dict[int, list[int]] = {}
        super().__init__(model, tokenizer, partial(self._send, send_results), None)

    def _start_continuous_batching(self, model: Any, *settings: object) -> Any:
        manager = _create_manager(model)
        _try_batch(model, manager)
        source = SimpleNamespace(init_continuous_batching=lambda **_: manager)
        return super()._start_continuous_batching(source, *settings)

    def generate(
        self, number: int, inputs: dict[str, Any], options: dict[str, Any], stream: bool
    ) -> None:
        prompt = inputs["input_ids"][0].tolist()
        most = count_batched_tokens(options["seed"], len(prompt), options["max_new_tokens"])
        chat = _Chat(self.model, self.processor, prompt, options) if most else None
        if chat is None or not chat.fits_batch:
            GenerateRunner.generate(self, number, inputs, options, stream)
            return
        self._chats[number] = chat
        # The library may copy a request's options, but it leaves functions as they are.
        batched = {"choose": lambda scores: chat.choose(scores), "eos_token_id": chat.ends}
        super().generate(number, {"input_ids": prompt}, batched | {"max_new_tokens": most}, stream)

    def _build_continuous_batching_kwargs(self, options: dict[str, Any]) -> dict[str, Any]:
        return options

    def cancel(self, number: int) -> None:
        self._chats.pop(number, None)
        self._begun.pop(number, None)
        super().cancel(number)

    def _send(
        self, send: Callable[..., None], numbers: list[int], tokens: list[int], finished: _Finished
    ) -> None:
        """A finished request has its tokens, an exception, or None if it was streamed."""
        if numbers:
            send(numbers, tokens, [])
        for number, result in finished:
            chat, begun = self._chats.pop(number, None), self._begun.pop(number, [])
            if chat is not None and chat.error is not None:
                send([], [], [(number, chat.error)])
            elif chat is not None and not isinstance(result, Exception) and chat.count_left():
                self._continue_alone(number, chat, stream=result is None)
            else:
                send([], [], [(number, begun + result if isinstance(result, list) else result)])

    def _continue_alone(self, number: int, chat: _Chat, *, stream: bool) -> None:
        self._begun[number] = chat.answer
        tokens = torch.tensor([chat.prompt + chat.answer])
        inputs = {"input_ids": tokens, "attention_mask": torch.ones_like(tokens)}
        options = chat.options | {"max_new_tokens": chat.count_left()}
        GenerateRunner.generate(self, number, inputs, options, stream)


def _create_manager(model: Any) -> Any:
    # `_OwnChoice` runs Python in every step, which rules out graphs and overlapping steps.
    settings = ContinuousBatchingConfig(
        page_size=_STEP_TOKENS, num_blocks=CACHE_TOKENS // _STEP_TOKENS,
        max_batch_tokens=_STEP_TOKENS, max_requests_per_batch=MAX_CHATS, allow_block_sharing=False,
        use_async_batching=False, use_cuda_graph=False, auto_switch_to_flash=False,
    )  # fmt: skip
    greedy = GenerationConfig(do_sample=False, eos_token_id=-1)
    # Each step changes the model's configuration for a moment, which `generate` must not see.
    weights = {id(each): each for each in (*model.parameters(), *model.buffers())}
    manager = copy.deepcopy(model, weights).init_continuous_batching(greedy, settings)
    manager.logit_processor = ContinuousBatchingLogitsProcessorList([_OwnChoice()])
    manager.logit_processor.tensors_required = 1
    return manager


def _try_batch(model: Any, manager: Any) -> None:
    """Raises ValueError unless two made-up chats get the same scores together as alone."""
    prompts, token = ([5, 9, 6], [8, 7, 5, 6, 9]), 7
    found: dict[int, Any] = {}

    def choose(row: int, scores: Any) -> int:
        found[row] = scores.cpu().clone()
        return token

    manager.warmup()
    manager.start()
    try:
        for row, prompt in enumerate(prompts):
            manager.add_request(prompt, max_new_tokens=2, choose=partial(choose, row))
    finally:
        manager.stop(timeout=_TRIAL_S, keep_for_next_session=True)
    for row, prompt in enumerate(prompts):
        result = manager.get_result(timeout=0)
        if result is None or result.generated_tokens != [token, token]:
            raise ValueError(f"a trial batch has failed: {result and result.error}")
        with torch.no_grad():
            tokens = torch.tensor([[*prompt, token]], device=model.device)
            alone = model(tokens).logits[0, -1].float().cpu()
        tolerance = 1e-3 if model.dtype.itemsize >= 4 else 0.1
        if not (found[row] - alone).std() <= tolerance * alone.std():
            raise ValueError("a batch changes the model's scores")
