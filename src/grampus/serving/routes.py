"""Routes the requests to a replica by their paths.

A replica serves one version of one model, so all its paths are known when it starts. Paths of the
Open Inference Protocol exist twice: below `/v2`, and below the path at which gateways serve the
service.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote_to_bytes

import msgspec
import numpy as np

from grampus.domain.answer_quality import (
    INPUT_NAMES,
    LABELS,
    PINNED_LINE,
    PLAIN_CALLERS,
    STRICT_CALLERS,
    UNLOGGED,
)
from grampus.domain.base_urls import find_misdirected, is_from_openai
from grampus.domain.model import Signature, Tensor
from grampus.serving.blame import report_bug
from grampus.serving.computation import Computation
from grampus.serving.http_connection import Request
from grampus.serving.inference import Wish, check_outputs, find_params, read_request, write_answer
from grampus.serving.input_check import InputCheck
from grampus.serving.invocations import (
    find_ignored,
    find_writer,
    read_invocation,
    take_params,
    write_predictions,
    write_with_ignored,
)
from grampus.serving.metrics import write_metrics
from grampus.serving.openai.errors import write_error
from grampus.serving.output_check import describe_output
from grampus.serving.refusal import Refusal
from grampus.serving.request_body import read_body
from grampus.serving.sample_request import sample_request
from grampus.serving.settings import Settings
from grampus.serving.tensors import as_output
from grampus.serving.uploads import Upload, read_upload
from grampus.serving.waiting import Query, Result
from grampus.tasks.models.file_inputs import as_files
from grampus.tasks.models.gpus import idle_gpu_warning
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.model import Model
from grampus.tasks.models.objects import has_none, has_objects
from grampus.tasks.models.tensors import Array, with_keys_as_outputs
from grampus.tasks.wrong_input import WrongInput

if TYPE_CHECKING:
    from grampus.serving.mlflow_requests import MlflowRequests

EXTENSIONS = ("binary_tensor_data", "model_repository")
_BINARY = b"application/octet-stream"
_UNLOGGED = UNLOGGED.encode()
_HANGING = b"the model still computes, but no client waits for the result any more"
#: The paths that only some Hugging Face models have.
_KINDS = {
    **dict.fromkeys(("/v1/chat/completions", "/v1/completions", "/v1/responses"), "a chat model"),
    **dict.fromkeys(("/v1/rerank", "/v2/rerank"), "a reranker from Hugging Face"),
    "/v1/embeddings": "an embedding model from Hugging Face",
}
_WITH_OBJECTS = b'{"predictions":[{', b'{"predictions":{'
_ALL_AS_JSON = Wish(None, None, False)
Handler = Callable[[Request], None]


class Routes:
    def __init__(
        self,
        settings: Settings,
        model: Model,
        check: InputCheck,
        computation: Computation,
        mlflow: MlflowRequests | None = None,
    ) -> None:
        path = settings.path
        self._mlflow = mlflow
        self._settings = settings
        self._service = settings.service
        self._version = settings.version
        self._model = model
        self._signature = model.signature
        self._computation = computation
        #: Numbers of batches, and of requests in them, that the gateways know of.
        self._told = 0, 0
        self._check = check
        #: True after a request in which an unknown input would have been an error.
        self._has_strict_callers = False
        self._has_plain_callers = False
        listed = model.listed_signature or Signature(())
        #: Inputs that take only texts.
        self._texts = [each.name for each in listed.inputs if each.datatype == "BYTES"]
        #: Handlers by method and path. HEAD is answered like GET.
        self._handlers: dict[tuple[bytes, bytes], Handler] = {}
        for prefix in dict.fromkeys(("", path)):
            self._add_protocol(f"{prefix}/v2")
        self._add("GET", f"{path}/ready", self._send_ready)
        for name in ("live", "ping", "health"):
            self._add("GET", f"{path}/{name}", _say({}))
        self._add("GET", path or "/", _say(self._metadata()))
        self._add("GET", f"{path}/example", self._send_example)
        self._add("GET", f"{path}/metrics", self._send_metrics)
        self._add("POST", f"{path}/invocations", self._invoke)
        if isinstance(model, LibraryModel):
            from grampus.serving.openai.routes import OpenAiRoutes

            for route in OpenAiRoutes(
                settings, model, self._enqueue, self._tell_batches
            ).handlers():
                self._add(*route)

    def _add(self, method: str, path: str, handler: Handler) -> None:
        self._handlers[method.encode(), path.encode()] = handler

    def _add_protocol(self, root: str) -> None:
        """Adds the paths of the Open Inference Protocol."""
        server = {"name": "grampus", "version": "1", "extensions": EXTENSIONS}
        state = {"name": self._service, "version": self._version, "state": "READY", "reason": ""}
        self._add("GET", root, _say(server))
        self._add("GET", f"{root}/health/live", _say({"live": True}))
        self._add("GET", f"{root}/health/ready", _say({"ready": True}))
        self._add("POST", f"{root}/repository/index", _say([state]))
        for what in ("load", "unload"):
            path = f"{root}/repository/models/{self._service}/{what}"
            self._add("POST", path, self._refuse_change)
        model = f"{root}/models/{self._service}"
        for path in (model, f"{model}/versions/{self._version}"):
            self._add("GET", path, _say(self._metadata()))
            self._add("GET", f"{path}/ready", _say({"name": self._service, "ready": True}))
        self._add("POST", f"{model}/infer", self._infer)
        self._add("POST", f"{model}/versions/{self._version}/infer", self._infer_pinned)

    def _metadata(self) -> object:
        signature = self._model.listed_signature or Signature(())
        files = self._model.upload_inputs
        as_json, params = self._model.json_inputs, sorted(self._model.param_names)
        inputs = (
            Tensor(each.name, "BYTES", (-1,)) if each.name in as_json else each
            for each in signature.inputs
        )
        return {
            **({"parameters": {"params": params}} if params else {}),
            "name": self._service,
            "versions": [self._version],
            "platform": "grampus",
            "inputs": [_tensor(each, is_file=each.name in files) for each in inputs],
            "outputs": [*map(_tensor, signature.outputs)],
        }

    def answer(self, request: Request) -> None:
        """Answers the request, immediately or after the model has computed it."""
        method = b"GET" if request.method == b"HEAD" else request.method
        try:
            handler = self._handlers.get((method, request.path)) or self._find(method, request)
            handler(request)
        except Refusal as refusal:
            if is_from_openai(request.path.decode("latin-1")):
                request.answer(refusal.status, write_error(refusal), refusal.headers)
            else:
                send_error(request, refusal)
        except Exception:
            send_error(request, report_bug())

    def _find(self, method: bytes, request: Request) -> Handler:
        """Returns the handler of a path with percent-encoding or a slash at its end. Raises Refusal
        if there is none."""
        path = unquote_to_bytes(request.path).rstrip(b"/") or b"/"
        if found := self._handlers.get((method, path)):
            return found
        methods = [name.decode() for name, known in self._handlers if known == path]
        if methods:
            allowed = ", ".join(methods).replace("GET", "GET, HEAD")
            raise Refusal(405, f"this path is for {methods[0]}", f"Allow: {allowed}\r\n".encode())
        text = f"there is nothing here: this is {self._service}, version {self._version}"
        own = self._settings.path
        below = path.decode("latin-1").removeprefix(own)
        if kind := _KINDS.get(below):
            text = f"{self._service} isn't {kind}: send its inputs to {own}/invocations"
        elif (api := find_misdirected(below, is_at_gateway=True)) and api.is_at_gateway:
            scheme = request.headers.get(b"x-forwarded-proto", b"http")
            host = request.headers.get(b"x-forwarded-host") or request.headers.get(b"host", b"")
            text = api.explain((b"%b://%b" % (scheme, host)).decode("latin-1"))
        elif b"/models/" in path:
            text = f"this model is not here: this is {self._service}, version {self._version}"
        raise Refusal(404, text, PINNED_LINE if b"/versions/" in path else b"")

    def _refuse_change(self, request: Request) -> None:
        text = "versions change by updates: `grampus model alias` or `grampus service apply`"
        raise Refusal(400, text)

    def _send_ready(self, request: Request) -> None:
        """Answers the health check of the worker, which ends a replica that is not ready for
        long."""
        if self._computation.is_hanging:
            request.answer(503, _HANGING, content_type=b"text/plain; charset=utf-8")
        elif warning := idle_gpu_warning(self._model, self._computation.has_predicted):
            request.answer(200, b"{}", f"Grampus-Warning: {warning}\r\n".encode())
        else:
            request.answer(200, b"{}")

    def _send_metrics(self, request: Request) -> None:
        text = write_metrics(
            self._computation, self._service, self._settings.name, self._settings.replica
        )
        request.answer(200, text.encode(), content_type=b"text/plain; version=0.0.4; charset=utf-8")

    def _send_example(self, request: Request) -> None:
        """Its `parameters` are for preflights."""
        example = sample_request(self._model)
        parameters = {
            STRICT_CALLERS: self._has_strict_callers,
            INPUT_NAMES: [] if example["inputs"] else list(self._model.input_names(())),
            PLAIN_CALLERS: self._has_plain_callers,
            LABELS: self._model.labels,
        }
        if known := {name: value for name, value in parameters.items() if value}:
            example["parameters"] = known
        request.answer(200, msgspec.json.encode(example))

    def _infer_pinned(self, request: Request) -> None:
        request.marks = PINNED_LINE
        self._infer(request)

    def _infer(self, request: Request) -> None:
        length = request.headers.get(b"inference-header-content-length")
        if length is None and (upload := self._read_upload(request)) is not None:
            send = partial(self._send_outputs, request, _ALL_AS_JSON)
            self._submit(request, upload.inputs, send, upload.params)
            return
        json_bytes = None if length is None else _integer(length)
        model = self._model
        inputs, wish = read_request(
            request.body,
            json_bytes,
            strict=model.strict,
            as_json=model.json_inputs,
            files=model.file_inputs,
        )
        if request.headers.get(b"ignore-unknown-inputs") == b"true":
            inputs = model.without_unused(inputs)
        elif not request.marks:
            self._has_strict_callers = True
        check_outputs(wish, self._signature)
        for name in self._texts:
            if name in inputs and has_objects(inputs[name]):
                raise Refusal(400, f"the input {name!r} takes texts, and no other values of JSON")
        params = find_params(wish, model.param_names) if model.param_names else None
        self._submit(request, inputs, partial(self._send_outputs, request, wish), params)

    def _invoke(self, request: Request) -> None:
        content_type = request.headers.get(b"content-type", b"")
        if (upload := self._read_upload(request)) is not None:
            send = partial(self._send_predictions, request, write_predictions)
            self._submit(request, upload.inputs, send, upload.params)
            return
        if self._mlflow is not None:
            self._invoke_mlflow(request, content_type, self._mlflow)
            return
        body = read_body(request.body, content_type, strict=self._model.strict)
        params = take_params(body) if self._model.param_names else None
        if body.form == "inputs" and isinstance(body.given, str) and len(self._texts) == 1:
            body.given = [body.given]  # One text or file is one row.
        inputs = read_invocation(body, self._model)
        write = find_writer(body, self._model)
        # A pipeline reads every key of a row, so its callers don't expect any to be left out.
        if isinstance(self._model, LibraryModel):
            if ignored := find_ignored(body, self._model, inputs):
                write = partial(write_with_ignored, ignored)
        self._submit(request, inputs, partial(self._send_predictions, request, write), params)

    def _read_upload(self, request: Request) -> Upload | None:
        content_type = request.headers.get(b"content-type", b"")
        if content_type == b"application/json":
            return None
        return read_upload(request.body, content_type, self._model)

    def _invoke_mlflow(self, request: Request, content_type: bytes, mlflow: MlflowRequests) -> None:
        send = partial(self._send_predictions, request, mlflow.write_plain)
        inputs = mlflow.read_plain(request.body, content_type)
        if inputs is not None:
            self._submit(request, inputs, send)
            return
        # The model's thread decodes the body, which takes less memory than its values meanwhile.
        compute = partial(mlflow.answer, request.body, content_type)
        on_result = partial(self._send, request, send)
        self._enqueue(request, Query({}, 0, 0, None, None, on_result, request.is_wanted, compute))

    def _submit(
        self,
        request: Request,
        inputs: dict[str, Array],
        on_result: Callable[[Result], None],
        params: dict[str, Any] | None = None,
    ) -> None:
        for name in self._model.file_inputs:
            if name in inputs:
                inputs[name] = _as_files(name, inputs[name])
        rows, kind = self._check.check(inputs)
        missing = any(map(has_none, inputs.values()))
        compute = partial(self._predict_with, inputs, params) if params else None
        if compute or missing or (self._model.is_row_wise is None and _has_nan(inputs)):
            # Code of users often fills gaps from the other rows, and pandas finds the type of a
            # column from all of them.
            rows, kind = 0, None
        send = partial(self._send, request, on_result)
        self._enqueue(request, Query(inputs, 0, rows, kind, None, send, request.is_wanted, compute))

    def _enqueue(self, request: Request, query: Query) -> None:
        limit = request.headers.get(b"grampus-deadline")
        query.due = None if limit is None else request.arrived + _integer(limit) / 1000
        query.is_private = _UNLOGGED in request.headers
        # The inputs are copies, so the body is released while the request waits.
        query.size, request.body = len(request.body), b""
        self._computation.submit(query)

    def _predict_with(self, inputs: dict[str, Array], params: dict[str, Any]) -> Result:
        outputs = self._model.predict_with(inputs, params)
        return {name: as_output(each) for name, each in outputs.items()}

    def _send(
        self,
        request: Request,
        on_result: Callable[[Result], None],
        result: Result | bytes | Exception,
    ) -> None:
        """Answers with the result of a computation."""
        try:
            if isinstance(result, Exception):
                if not isinstance(result, Refusal):
                    why = f"{type(result).__name__}: {result}"[:2000]
                    result = Refusal(500, f"the model has failed: {why}")
                send_error(request, result)
                return
            request.marks += self._computation.batch_marks or describe_output(result)
            if isinstance(result, bytes):
                request.answer(200, result, self._tell_batches())
            else:
                on_result(result)
        except Refusal as refusal:
            send_error(request, refusal)
        except Exception:
            send_error(request, report_bug())

    def _send_outputs(self, request: Request, wish: Wish, result: Result) -> None:
        if self._model.strict:
            result = with_keys_as_outputs(result)
        body, length = write_answer(self._service, self._version, wish, result)
        if length is None:
            request.answer(200, body, self._tell_batches())
        else:
            line = b"Inference-Header-Content-Length: %d\r\n" % length
            request.answer(200, body, line + self._tell_batches(), _BINARY)

    def _send_predictions(
        self, request: Request, write: Callable[[Result], bytes], result: Result
    ) -> None:
        body = write(result)
        if len(result) == 1 and not self._has_plain_callers:
            self._has_plain_callers = not body.startswith(_WITH_OBJECTS)
        request.answer(200, body, self._tell_batches())

    def _tell_batches(self) -> bytes:
        """Returns the header line with the numbers of batches since the last answer and of requests
        in them, or b"" if there were none. Gateways add these numbers up for their metrics."""
        counts, (batches, requests) = self._computation.counts, self._told
        if counts.batches == batches:
            return b""
        self._told = counts.batches, counts.requests
        return b"Grampus-Batches: %d %d\r\n" % (
            counts.batches - batches, counts.requests - requests,
        )  # fmt: skip


def send_error(request: Request, refusal: Refusal) -> None:
    headers = b"Retry-After: 1\r\n" if refusal.status == 429 else refusal.headers
    request.answer(refusal.status, msgspec.json.encode({"error": refusal.text}), headers)


def _as_files(name: str, values: Array) -> Array:
    try:
        return as_files(name, values)
    except WrongInput as error:
        raise Refusal(400, str(error)) from None


def _has_nan(inputs: dict[str, Array]) -> bool:
    return any(each.dtype.kind == "f" and np.isnan(each).any() for each in inputs.values())


def _say(value: object) -> Handler:
    """Returns a handler that always answers with this value as JSON."""
    body = msgspec.json.encode(value)
    return lambda request: request.answer(200, body)


def _tensor(tensor: Tensor, *, is_file: bool = False) -> object:
    found = {"name": tensor.name, "datatype": tensor.datatype, "shape": tensor.shape}
    return found | {"parameters": {"content_type": "base64"}} if is_file else found


def _integer(value: bytes) -> int:
    if not value.isdigit() or len(value) > 15:
        raise Refusal(400, f"a header has to be a whole number, and is {value!r}")
    return int(value)
