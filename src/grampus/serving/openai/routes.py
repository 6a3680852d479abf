"""Answers the paths below `/v1`. The requests wait for the model like any others."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from functools import partial

import msgspec

from grampus.domain.answer_quality import BLANK_LINES, PINNED_LINE
from grampus.serving.blame import report_bug
from grampus.serving.http_connection import Request
from grampus.serving.openai.chat_answer import DONE, has_content, write_event
from grampus.serving.openai.chat_model import ChatModel
from grampus.serving.openai.chat_request import ChatRequest, read_chat
from grampus.serving.openai.embeddings import KIND, read_embeddings, write_embeddings
from grampus.serving.openai.errors import BadParam, convert, read_fields, write_error
from grampus.serving.openai.rerank import V2_DEFAULTS, RerankRequest, score_chunks, write_ranking
from grampus.serving.output_check import describe_output
from grampus.serving.refusal import Refusal
from grampus.serving.settings import Settings
from grampus.serving.waiting import Query, Result
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.huggingface.embeddings import EmbeddingModel
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.loaders.huggingface.reranker import Reranker

Handler = Callable[[Request], None]
Outcome = Result | bytes | Exception
#: Other paths that OpenAI's clients try, and what to use instead.
_NOT_OFFERED = {
    "responses": "/v1/chat/completions",
    "completions": "/v1/chat/completions or /invocations. In LlamaIndex, pass is_chat_model=True",
    "audio/transcriptions": "/invocations",
}


class OpenAiRoutes:
    def __init__(
        self,
        settings: Settings,
        model: LibraryModel,
        enqueue: Callable[[Request, Query], None],
        tell_batches: Callable[[], bytes],
    ) -> None:
        """`tell_batches` returns the header line that reports batches to the gateway."""
        self._settings = settings
        self._model = model
        self._enqueue = enqueue
        self._tell_batches = tell_batches
        self._loop = asyncio.get_running_loop()

    def handlers(self) -> Iterator[tuple[str, str, Handler]]:
        """Yields methods and paths with their handlers."""
        root, name = f"{self._settings.path}/v1", self._settings.service
        card = {"id": name, "object": "model", "created": 0, "owned_by": "grampus"}
        listed = {"object": "list", "data": [card]}
        yield "GET", f"{root}/models", partial(_say, listed)
        yield "GET", f"{root}/models/{name}", partial(_say, card)
        yield "POST", f"{root}/embeddings", partial(_guarded, self._embed)
        yield "POST", f"{root}/chat/completions", partial(_guarded, self._chat)
        yield "POST", f"{root}/rerank", partial(_guarded, partial(self._rerank, {}))
        rerank_v2 = partial(self._rerank, V2_DEFAULTS)
        yield "POST", f"{self._settings.path}/v2/rerank", partial(_guarded, rerank_v2)
        for other, instead in _NOT_OFFERED.items():
            refusal = Refusal(404, f"this service has no /v1/{other}: use {instead}")
            yield "POST", f"{root}/{other}", partial(_send_error, error=refusal)

    def _check_name(self, request: Request, name: str) -> None:
        """Raises BadParam if the caller means another model. The name never selects one."""
        settings = self._settings
        model, _, which = name.partition("@")
        if which.isdigit():
            request.marks = PINNED_LINE
        is_this = model == settings.model and (which == settings.version or not which.isdigit())
        if name and name != settings.service and not is_this:
            text = f"the model {name[:80]!r} isn't here: send {settings.service!r} as `model`"
            raise BadParam("model", text, "model_not_found", 404)

    def _embed(self, request: Request) -> None:
        if not isinstance(self._model, EmbeddingModel):
            raise Refusal(404, f"this model has no text embeddings: its task is {self._model.task}")
        asked = read_embeddings(read_fields(request.body), self._model.dimensions)
        self._check_name(request, asked.model)
        inputs = asked.inputs()
        write = partial(write_embeddings, asked, self._settings.name)
        send = partial(self._send, request, write)
        rows = len(inputs["text"])
        self._enqueue(request, Query(inputs, 0, rows, KIND, None, send, request.is_wanted))

    def _rerank(self, defaults: Mapping[str, object], request: Request) -> None:
        model = self._model
        if not isinstance(model, Reranker):
            advice = "If it is a reranker, add it with --task text-ranking"
            raise Refusal(404, f"this model's task is {model.task}. {advice}")
        if model.score_shape:
            raise Refusal(404, "this model has several scores for each pair: use /invocations")
        asked = convert({**defaults, **read_fields(request.body)}, RerankRequest)
        self._check_name(request, asked.model)
        inputs = asked.inputs(asked.texts)
        cut: list[int] = []
        send = partial(self._send, request, partial(write_ranking, asked, self._settings.name, cut))
        if asked.limits_documents:
            score = partial(score_chunks, model, asked, cut)
            query = Query(inputs, 0, 0, None, None, send, request.is_wanted, score)
        elif asked.params:
            compute = partial(model.predict_with, inputs, asked.params)
            query = Query(inputs, 0, 0, None, None, send, request.is_wanted, compute)
        else:
            query = Query(inputs, 0, len(asked.documents), KIND, None, send, request.is_wanted)
        self._enqueue(request, query)

    def _chat(self, request: Request) -> None:
        model, name = self._model, self._settings.name
        if not isinstance(model, ChatModel):
            text = f"this model ({model.task}) has no chat template: send requests to /invocations"
            raise Refusal(404, text)
        asked = read_chat(read_fields(request.body))
        self._check_name(request, asked.model)
        if asked.stream:
            self._enqueue(request, _Stream(request, model, asked, name, self._tell_batches).query)
            return

        def is_wanted() -> bool:
            return not query.is_late(self._loop.time())

        def compute() -> bytes:
            answer = model.complete(asked, name, is_wanted)
            message = answer["choices"][0]["message"]
            if not (message.get("content") or message.get("tool_calls")):
                request.marks += BLANK_LINES
            return msgspec.json.encode(answer)

        send = partial(self._send, request, msgspec.json.encode)
        query = Query({}, 0, 0, None, None, send, request.is_wanted, compute)
        self._enqueue(request, query)

    def _send(self, request: Request, write: Callable[[Result], bytes], outcome: Outcome) -> None:
        if isinstance(outcome, Exception):
            _send_error(request, outcome)
            return
        try:
            body = outcome if isinstance(outcome, bytes) else write(outcome)
        except Exception:
            _send_error(request, report_bug())
        else:
            if not isinstance(outcome, bytes):
                request.marks += describe_output(outcome)
            request.answer(200, body, self._tell_batches())


class _Stream:
    """A streamed chat. The model's thread reads it from the engine, and the event loop sends it."""

    def __init__(
        self,
        request: Request,
        model: ChatModel,
        asked: ChatRequest,
        name: str,
        tell_batches: Callable[[], bytes],
    ) -> None:
        self._request = request
        self._tell_batches = tell_batches
        self._has_begun = False
        #: Events wait for the first content, so that the head can say if there is none.
        self._held = b""
        loop = asyncio.get_running_loop()

        def send(events: bytes) -> None:
            loop.call_soon_threadsafe(self._send, events)

        def compute() -> bytes:
            model.stream(asked, name, request.is_wanted, send)
            return DONE

        self.query = Query({}, 0, 0, None, None, self._end, request.is_wanted, compute)

    def _send(self, events: bytes) -> None:
        if self._has_begun:
            self._request.connection.send_piece(events)
            return
        self._held += events
        if has_content(events):
            self._begin()

    def _begin(self, marks: bytes = b"") -> None:
        connection, self._has_begun = self._request.connection, True
        self.query.due = None  # A deadline is for the beginning of an answer.
        connection.begin_stream(self._tell_batches() + self._request.marks + marks)
        connection.send_piece(self._held)

    def _end(self, outcome: Outcome) -> None:
        connection = self._request.connection
        if not isinstance(outcome, Exception):
            if not self._has_begun:
                self._begin(BLANK_LINES)
            connection.end_stream(DONE)
        elif self._has_begun:
            # The event tells the caller why, and the broken connection tells the gateway.
            connection.send_piece(write_event(write_error(_as_refusal(outcome))))
            connection.break_stream()
        else:
            _send_error(self._request, outcome)


def _say(value: object, request: Request) -> None:
    request.answer(200, msgspec.json.encode(value))


def _guarded(handler: Handler, request: Request) -> None:
    try:
        handler(request)
    except Refusal as refusal:
        _send_error(request, refusal)
    except Exception:
        _send_error(request, report_bug())


def _as_refusal(error: Exception) -> Refusal:
    if isinstance(error, Refusal):
        return error
    if isinstance(error, TaskFailure):
        return Refusal(500, str(error)[:2000])
    return Refusal(500, f"the model has failed: {type(error).__name__}: {error}"[:2000])


def _send_error(request: Request, error: Exception) -> None:
    refusal = _as_refusal(error)
    headers = b"Retry-After: 1\r\n" if refusal.status == 429 else refusal.headers
    request.answer(refusal.status, write_error(refusal), headers)
