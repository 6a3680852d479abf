"""Runs `transformers serve` on a socket of its parent, until its input ends.

Usage: python engine_main.py FOLDER trusted|untrusted batched|single DESCRIPTOR
"""

from __future__ import annotations

import logging
import os
import signal
import socket
import sys
import threading
import traceback
from pathlib import Path
from typing import Any


def _serve(folder: str, trust: str, _mode: str, descriptor: str) -> None:
    try:
        from transformers.cli.serve import Serve
        from transformers.cli.serving.utils import BaseHandler

        keep_text_beside_calls(BaseHandler)

        class ServeOnSocket(Serve):  # type: ignore[misc]
            def run(self) -> None:
                super().run(socket.socket(fileno=int(descriptor)))

        # The gateway records the requests.
        logging.getLogger("uvicorn.access").addFilter(lambda _: False)
        ServeOnSocket(folder, trust_remote_code=trust == "trusted", log_level="warning")
    except BaseException as error:
        traceback.print_exc()
        if isinstance(error, Exception):
            cause = str(error).removeprefix("TaskFailure: ")
            Path(os.environ["GRAMPUS_ENGINE_FAILURE"]).write_text(cause)
    finally:
        os._exit(1)


def keep_text_beside_calls(handler: Any) -> None:
    """The server would drop what an assistant has said in a message with tool calls."""
    convert = handler.get_processor_inputs_from_messages

    def convert_whole(messages: list[dict[str, Any]], modality: Any) -> list[dict[str, Any]]:
        texts = convert([{**each, "tool_calls": None} for each in messages], modality)
        pairs = zip(convert(messages, modality), texts, strict=True)
        return [{**message, "content": text["content"]} for message, text in pairs]

    handler.get_processor_inputs_from_messages = staticmethod(convert_whole)


def _check_weights(model: Any, folder: str) -> None:
    import torch

    from grampus.tasks.models.loaders.huggingface.random_weights import refuse_random_weights

    def load_again() -> Any:
        return type(model).from_pretrained(folder, dtype=model.dtype)

    with refuse_random_weights(model, load_again), torch.no_grad():
        model(torch.tensor([[1, 2]], device=model.device))


def _replace_runner(folder: str, *, batches: bool) -> None:
    """The server's own runner remains the fallback, also for a later transformers."""
    from transformers.cli.serving import model_manager

    single = model_manager.GenerateRunner

    def create_runner(model: Any, *arguments: Any, **options: Any) -> Any:
        _check_weights(model, folder)
        try:
            if batches:
                from grampus.serving.openai.engine_batch import BatchRunner

                return BatchRunner(model, *arguments, **options)
        except Exception as error:
            logging.getLogger("grampus.serving").warning("chats run one at a time: %s", error)
        return single(model, *arguments, **options)

    model_manager.GenerateRunner = create_runner


def main() -> None:
    # The replica finishes its streams after these signals, so the server and its child outlive
    # them. uvicorn handles signals only on the main thread.
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    threading.Thread(target=_serve, args=sys.argv[1:], daemon=True).start()
    while os.read(0, 1):
        pass
    os._exit(0)


if __name__ == "__main__":
    main()
elif __name__ == "__mp_main__":  # The process with the weights.
    try:
        _replace_runner(sys.argv[1], batches=sys.argv[3] == "batched")
    except (ImportError, AttributeError) as error:
        logging.getLogger("grampus.serving").warning("chats run one at a time: %s", error)
