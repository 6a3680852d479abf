"""A chat model in a replica. Its weights are in the engine, which answers on every route."""

from __future__ import annotations

import json
import secrets
import sys
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import closing
from importlib import metadata, util
from pathlib import Path
from typing import Any

from packaging.version import Version

from grampus.domain.huggingface import CHAT_LIBRARY, CHAT_SINCE, GENERATION
from grampus.serving.openai.batch_rules import MAX_CHATS
from grampus.serving.openai.chat_answer import StreamRewriter, rewrite_completion
from grampus.serving.openai.chat_prompt import ChatPrompt
from grampus.serving.openai.chat_request import ChatRequest, read_chat, write_for_engine
from grampus.serving.openai.engine import Engine
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.gpus import count_reserved_gpus
from grampus.tasks.models.loaders.huggingface.cells import read_text
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.loaders.huggingface.opening import offline, read_description
from grampus.tasks.models.loaders.huggingface.pipelines import NEW_TOKENS
from grampus.tasks.models.model import ModelFolder
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.tensors import UNNAMED_OUTPUT, Array
from grampus.tasks.wrong_input import WrongInput

_ENGINE_MODULES = ("transformers", "torch", "accelerate", "fastapi", "uvicorn", "openai")
_EXIT_S = 5


class ChatModel(LibraryModel):
    is_row_wise = False  # The engine makes its own batches.
    calls_at_once = MAX_CHATS

    def __init__(self, engine: Engine, prompt: ChatPrompt) -> None:
        """Waits until the engine has generated a token."""
        super().__init__(GENERATION)
        self.engine = engine
        self._prompt = prompt
        self._predict(["Hello"], {"max_new_tokens": 1})

    def complete(
        self, asked: ChatRequest, name: str, is_wanted: Callable[[], bool], most: int | None = None
    ) -> dict[str, Any]:
        """Returns a whole answer with at most `most` tokens. Raises Refusal and TaskFailure."""
        room = self._prompt.find_room(asked)
        body = write_for_engine(asked, min(room, most or room))
        return rewrite_completion(b"".join(self.engine.ask(body, is_wanted)), name, asked.stops)

    def stream(
        self,
        asked: ChatRequest,
        name: str,
        is_wanted: Callable[[], bool],
        send: Callable[[bytes], object],
    ) -> None:
        """Calls `send` with the events of the answer. Raises Refusal and TaskFailure."""
        body = write_for_engine(asked, self._prompt.find_room(asked))
        rewriter = StreamRewriter(name, asked.stops)
        with closing(self.engine.ask(body, is_wanted)) as pieces:
            for piece in pieces:
                if events := rewriter.feed(piece):
                    send(events)
        rewriter.check_end()

    def _predict(self, cells: list[object], params: dict[str, Any]) -> dict[str, Array]:
        """Answers as the pipeline does in `models.load`: each text is a user's message."""
        tokens, answers = params.get("max_new_tokens"), []
        for text in map(read_text, cells):
            if not text:
                raise WrongInput("the text is empty")
            messages = [{"role": "user", "content": text}]
            asked = read_chat(
                {
                    "messages": messages,
                    "max_tokens": tokens,
                    "seed": secrets.randbits(63),  # That keeps it out of the batch.
                    "temperature": params.get("temperature"),
                }
            )
            answer = self.complete(asked, "", lambda: True, tokens or NEW_TOKENS)
            answers.append({"generated_text": answer["choices"][0]["message"].get("content", "")})
        return {UNNAMED_OUTPUT: object_array(answers)}


def is_chat_model(version: ModelFolder) -> bool:
    """Returns True if the version generates text and has a chat template."""
    if read_description(version).task != GENERATION:
        return False
    config = version.files / "tokenizer_config.json"
    return (version.files / "chat_template.jinja").is_file() or (
        config.is_file() and bool(json.loads(config.read_bytes()).get("chat_template"))
    )


def open_chat_model(
    version: ModelFolder, on_exit: Callable[[str], None], *, batches: bool
) -> ChatModel:
    """Starts the engine. `on_exit` is that of `Engine`. Raises TaskFailure."""
    _check_packages()
    folder, is_trusted = str(version.files), read_description(version).trust_remote_code
    program = str(Path(__file__).with_name("engine_main.py"))
    # -P keeps the modules of this folder from hiding those of libraries.
    command = [sys.executable, "-P", program, folder, "trusted" if is_trusted else "untrusted"]
    exited: Future[str] = Future()
    engine = Engine([*command, "batched" if batches else "single"], exited.set_result)
    try:
        with offline():
            from transformers import AutoConfig, AutoTokenizer

            tokenizer = AutoTokenizer.from_pretrained(folder, trust_remote_code=is_trusted)
            config = AutoConfig.from_pretrained(folder, trust_remote_code=is_trusted)
        model = ChatModel(engine, ChatPrompt(tokenizer, config))
        if count_reserved_gpus():
            import torch

            # The engine spreads over all of them.
            model.gpus_used = torch.cuda.device_count() if torch.cuda.is_available() else 0
        exited.add_done_callback(lambda _: on_exit(exited.result()))
        return model
    except BaseException as error:
        # An engine that can't load the model closes its socket before its reason is known.
        has_exited = isinstance(error, TaskFailure) and wait([exited], _EXIT_S).done
        engine.stop()
        if has_exited:
            raise TaskFailure(exited.result()) from None
        raise


def _check_packages() -> None:
    missing = [name for name in _ENGINE_MODULES if util.find_spec(name) is None]
    if missing or Version(metadata.version("transformers")) < Version(CHAT_SINCE):
        cause = f"{missing[0]} isn't installed" if missing else "this transformers is too old"
        raise TaskFailure(
            f"a chat model needs {CHAT_LIBRARY}, but {cause}: put that in its requirements, and"
            " add it again (grampus model add --env FILE)"
        )
