"""Renders the prompt of a chat as the engine will, to refuse what the model can't take."""

from __future__ import annotations

import threading
from functools import cached_property
from typing import Any

from grampus.serving.openai.chat_request import ChatRequest, write_messages
from grampus.serving.openai.errors import BadParam, unsupported
from grampus.tasks.models.loaders.huggingface.token_limit import UNLIMITED, TokenLimit, read_context
from grampus.tasks.wrong_input import WrongInput

#: The most tokens of an answer without `max_tokens`, if the model doesn't record its context.
_DEFAULT_TOKENS = 4096
_TOO_LONG = "context_length_exceeded"


class ChatPrompt:
    def __init__(self, tokenizer: Any, config: Any) -> None:
        self._tokenizer = tokenizer
        self._config = config
        self._lock = threading.Lock()  # A tokenizer changes its settings when it is called.
        self._vocabulary = len(tokenizer)
        self._context = read_context(config)
        self._limit = TokenLimit(self._tokenize, self._context - 1, "shorten the messages")

    def find_room(self, asked: ChatRequest) -> int:
        """Returns how many tokens the answer may have. Raises BadParam."""
        if any(int(token) >= self._vocabulary for token in asked.logit_bias):
            raise BadParam("logit_bias", f"the model's token IDs are below {self._vocabulary}")
        prompt = self._render(asked, asked.offered_tools)
        if asked.offered_tools and (prompt == self._render(asked, []) or not self._parses_calls):
            raise unsupported("tools")
        try:
            (length,) = self._limit.count([prompt], [False])
        except WrongInput as error:
            raise BadParam("messages", str(error), _TOO_LONG) from None
        room = self._context - length
        if asked.most_tokens is None:
            return _DEFAULT_TOKENS if self._context == UNLIMITED else room
        if asked.most_tokens > room:
            raise BadParam(
                "max_completion_tokens" if asked.max_completion_tokens else "max_tokens",
                f"the messages have {length} tokens and the model's context is {self._context}, so"
                f" the answer can have at most {room}: ask for fewer, or shorten the messages",
                _TOO_LONG,
            )
        return asked.most_tokens

    def _tokenize(self, texts: list[str], **options: Any) -> Any:
        with self._lock:  # The template has the special tokens.
            return self._tokenizer(texts, add_special_tokens=False, **options)

    def _render(self, asked: ChatRequest, tools: list[dict[str, Any]]) -> str:
        from jinja2 import TemplateError

        try:
            prompt: str = self._tokenizer.apply_chat_template(
                write_messages(asked), tools=tools or None, add_generation_prompt=True,
                tokenize=False, **asked.template_options,
            )  # fmt: skip
        except (TemplateError, TypeError, ValueError) as error:
            text = f"the model's chat template refuses these messages: {error}"
            raise BadParam("messages", text[:2000]) from None
        return prompt

    @cached_property
    def _parses_calls(self) -> bool:
        """Whether the engine finds tool calls in this model's answers."""
        from transformers.cli.serving.utils import get_response_template

        return get_response_template(self._tokenizer, self._config) is not None
