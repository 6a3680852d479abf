"""OpenAI's API of a replica, with stand-ins for the libraries and for the chat server."""

import asyncio
import base64
import json
import os
import queue
import re
import signal
import sys
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace

import httpx
import numpy as np
import pytest

from grampus.domain.answer_quality import OUTPUT_LINES, PINNED_LINE, Quality
from grampus.domain.huggingface import HuggingFaceModel
from grampus.domain.model import Manifest, ModelFormat
from grampus.serving.openai.batch_rules import (
    MAX_CHAT_TOKENS,
    MAX_SEED,
    count_batched_tokens,
    find_obstacle,
)
from grampus.serving.openai.chat_answer import StopFilter
from grampus.serving.openai.chat_model import ChatModel
from grampus.serving.openai.chat_prompt import ChatPrompt
from grampus.serving.openai.engine import Engine
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.huggingface.embeddings import EmbeddingModel
from grampus.tasks.models.loaders.huggingface.reranker import Reranker
from grampus.tasks.models.model import ModelFolder
from tests.support.looped import looped
from tests.support.processes.replica_ground import THREE, FunctionModel, replica, sums
from tests.support.waiting import PATIENCE
from tests.support.waiting_async import until

ROOT = "/services/delay"
CHAT, EMBED = f"{ROOT}/v1/chat/completions", f"{ROOT}/v1/embeddings"
#: It repeats the words of the last message, and does what some of them say.
SERVER = """
import json, os, socket, sys, threading
threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start()
notes, listener = sys.argv[1], socket.socket(fileno=int(sys.argv[2]))
open(f"{notes}/pid", "w").write(str(os.getpid()))

def send_event(connection, value):
    data = f"data: {json.dumps(value)}\\n\\n".encode()
    for half in (data[:9], data[9:]):
        connection.sendall(b"%x\\r\\n%b\\r\\n" % (len(half), half))

def answer(connection, asked):
    event = lambda value: send_event(connection, value)
    words = asked["messages"][-1]["content"].split()
    if words == ["WAIT"]:
        open(f"{notes}/waits", "w").close()
        connection.recv(1)
        return open(f"{notes}/left", "w").close()
    if not asked["stream"]:
        choice = {"message": {"content": " ".join(words)}, "finish_reason": "length"}
        body = json.dumps({"model": "/folder", "choices": [choice], "asked": asked}).encode()
        status = 500 if "FAIL" in words else 200
        head = b"HTTP/1.1 %d X\\r\\nContent-Length: %d\\r\\n\\r\\n" % (status, len(body))
        return connection.sendall(head + body)
    connection.sendall(b"HTTP/1.1 200 OK\\r\\nTransfer-Encoding: chunked\\r\\n\\r\\n")
    for word in words:
        if word == "WAIT":
            connection.recv(1)
            return open(f"{notes}/left", "w").close()
        if word == "CUT":
            return
        if word == "FAIL":
            event({"error": "out of memory"})
        if word in ("FAIL", "END"):
            return connection.sendall(b"0\\r\\n\\r\\n")
        event({"model": "/folder", "choices": [{"delta": {"content": f"{word} "}}]})
    event({"model": "/folder", "choices": [{"delta": {}, "finish_reason": "length"}]})
    connection.sendall(b"0\\r\\n\\r\\n")

def handle(connection):
    with connection, connection.makefile("rb") as file:
        lines = list(iter(file.readline, b"\\r\\n"))
        try:
            answer(connection, json.loads(file.read(int(lines[-1].split()[1]))))
        except OSError:
            pass

while True:
    threading.Thread(target=handle, args=listener.accept()[:1]).start()
"""


class Words:
    """A tokenizer whose tokens are words."""

    def __len__(self):
        return 100

    def __call__(self, texts, **_):
        return {"input_ids": [text.split() for text in texts]}

    def apply_chat_template(self, messages, **_):
        return " ".join(each["content"] for each in messages)


class Lengths:
    """Stands in for SentenceTransformer."""

    tokenizer, max_seq_length, default_prompt_name = Words(), 5, None
    device = SimpleNamespace(type="cpu")

    def __init__(self, *_, **__):
        self.prompts = {}

    def named_modules(self):
        return []

    def encode(self, texts, **_):
        return np.array([[3, 4, len(text.split()[:5])] for text in texts], np.float32)


@pytest.fixture
def embedder(monkeypatch):
    library = SimpleNamespace(SentenceTransformer=Lengths)
    monkeypatch.setitem(sys.modules, "sentence_transformers", library)
    return EmbeddingModel(
        ModelFolder(Path(), Manifest(ModelFormat.HUGGINGFACE, (), "")),
        HuggingFaceModel("embeddings"),
    )


@pytest.mark.parametrize("matters", [True, False])
def test_missing_weights_are_refused_if_they_change_the_vectors(monkeypatch, request, matters):
    layer = SimpleNamespace(weight=SimpleNamespace(is_leaf=True, is_meta=False))
    bert = SimpleNamespace(base_model_prefix="bert", named_modules={"dense": layer}.items)
    noise = iter(range(9))
    monkeypatch.setattr(Lengths, "named_modules", {"0": bert}.items)
    monkeypatch.setattr(Lengths, "encode", lambda *_: np.array([[1, matters * next(noise)]]))
    with pytest.raises(TaskFailure, match="for `dense`") if matters else nullcontext():
        assert request.getfixturevalue("embedder").dimensions == 2


@pytest.mark.parametrize("is_loaded", [True, False])
def test_an_adapter_whose_weights_were_skipped_is_refused(monkeypatch, request, is_loaded):
    layer = SimpleNamespace(weight=SimpleNamespace(is_meta=False, any=lambda: is_loaded))
    monkeypatch.setattr(Lengths, "named_modules", {"query.lora_B.default": layer}.items)
    with nullcontext() if is_loaded else pytest.raises(TaskFailure, match="changes nothing"):
        request.getfixturevalue("embedder")


@asynccontextmanager
async def chatting(notes, on_exit=print, batch=64):
    engine = Engine([sys.executable, "-S", "-c", SERVER, str(notes)], on_exit)
    config = SimpleNamespace(get_text_config=lambda: SimpleNamespace(max_position_embeddings=20))
    try:
        model = ChatModel(engine, ChatPrompt(Words(), config))
        async with replica(model, batch, kind=ModelFormat.HUGGINGFACE, rows=1) as client:
            yield client
    finally:
        engine.stop()


def saying(content, **fields):
    return {"model": "delay", "messages": [{"role": "user", "content": content}], **fields}


def events(text):
    return [each.removeprefix("data: ") for each in text.split("\n\n") if each]


def error_of(response):
    error = response.json()["error"]
    assert error.keys() == {"message", "type", "param", "code"}
    return response.status_code, error["param"]


@looped
async def test_a_chat_without_content_is_marked_as_empty(tmp_path):
    async with chatting(tmp_path) as client:
        for is_streamed in (False, True):
            for stop, mark in (("a b", "empty"), ("b", None), ("a c", None)):
                response = await client.post(
                    CHAT, json=saying("a b", stop=stop, stream=is_streamed)
                )
                assert (response.status_code, response.headers.get("Grampus-Output")) == (200, mark)
                assert len(events(response.text)) == (4 if is_streamed else 1)


@looped
async def test_embeddings_come_as_floats_or_base64_with_their_usage(embedder):
    async with replica(embedder, kind=ModelFormat.HUGGINGFACE) as client:
        assert (await client.get(f"{ROOT}/v1/models")).json()["data"][0]["id"] == "delay"
        answer = (await client.post(EMBED, json={"input": ["a", "b c"], "model": "delay"})).json()
        assert [each["embedding"] for each in answer["data"]] == [[3, 4, 1], [3, 4, 2]]
        assert (answer["model"], answer["usage"]["total_tokens"]) == ("delay@3", 3)
        asked = {"input": "a", "encoding_format": "base64", "dimensions": 2}
        (row,) = (await client.post(EMBED, json=asked)).json()["data"]
        assert np.frombuffer(base64.b64decode(row["embedding"]), "<f4") == pytest.approx([0.6, 0.8])
        for fields, wanted in [
            ({"input": []}, (400, "input")),
            ({"input": [[1, 2]]}, (400, "input")),
            ({}, (400, "input")),
            ({"input": "a", "dimensions": 4}, (400, "dimensions")),
            ({"input": "a", "size": 4}, (400, "size")),
            ({"input": "a", "model": "delay@2"}, (404, "model")),
        ]:
            assert error_of(await client.post(EMBED, json=fields)) == wanted, fields
        assert error_of(await client.post(CHAT, json=saying("hi"))) == (404, None)


@looped
async def test_a_long_text_fails_only_its_request_unless_it_may_be_cut(embedder, monkeypatch):
    long, invoke = "a b c d e f", f"{ROOT}/invocations"
    bodies = [{"input": "a"}, {"input": long}, {"input": long, "truncate": True}] * 3
    async with replica(embedder, kind=ModelFormat.HUGGINGFACE) as client:
        answers = await asyncio.gather(*(client.post(EMBED, json=each) for each in bodies))
        assert [each.status_code for each in answers] == [200, 400, 200] * 3
        assert (
            "has 6 tokens, but the model takes at most 5" in answers[1].json()["error"]["message"]
        )
        assert answers[2].json()["usage"]["total_tokens"] == 5
        # Tokens can also come after a long run of characters that aren't any.
        for text in (long, "a " * 10_000, " " * 10_000 + long):
            assert (await client.post(invoke, json={"inputs": [text]})).status_code == 400
        for params, status in [({"truncate": True}, 200), ({"truncate": 7}, 400), ({"x": 1}, 400)]:
            response = await client.post(invoke, json={"inputs": [long], "params": params})
            assert response.status_code == status
        monkeypatch.setenv("AUTO_TRUNCATE", "true")
        assert (await client.post(invoke, json={"inputs": [long]})).json() == {
            "predictions": [[3, 4, 5]]
        }


@looped
async def test_the_engine_gets_only_what_it_honors(tmp_path):
    picture = [{"type": "image_url", "image_url": {"url": f"file://{tmp_path}/pid"}}]
    refused = {
        "n": 2, "logprobs": True, "presence_penalty": 1, "frequency_penalty": 1,
        "response_format": {"type": "json_object"}, "tool_choice": "required", "temperature": 3,
        "generation_config": "{}", "chat_template_kwargs": {"chat_template": "x"},
        "logit_bias": {"100": 1}, "max_tokens": 20, "messages": [], "stop": [""],
        "tools": [{"type": "function", "function": {"name": "f"}}],
    }  # fmt: skip
    async with chatting(tmp_path) as client:
        for name, value in refused.items():
            for stream in (False, True):
                response = await client.post(
                    CHAT, json=saying("hi", stream=stream, **{name: value})
                )
                assert error_of(response) == (400, name)
        for content in (picture, "a " * 20, None):
            assert error_of(await client.post(CHAT, json=saying(content))) == (400, "messages")
        assert error_of(await client.post(CHAT, json=saying("hi", model="a/b"))) == (404, "model")
        assert error_of(await client.post(CHAT, content=b"[")) == (400, None)
        assert error_of(await client.post(f"{ROOT}/v1/responses", json={})) == (404, None)
        asked = saying(
            [{"type": "text", "text": "a b"}], n=1, user="ada", seed=0, top_logprobs=None
        )
        response = await client.post(CHAT, json=asked | {"temperature": 0.5, "stop": " b"})
        assert response.headers["Grampus-Concurrency"]
        assert response.json() == {
            "model": "delay@3",
            "choices": [{"message": {"content": "a"}, "finish_reason": "stop"}],
            "asked": {
                "messages": [{"role": "user", "content": "a b"}], "max_tokens": 18, "stream": False,
                "generation_config": '{"do_sample": true}', "temperature": 0.5, "top_p": None,
                "stop": [" b"], "seed": 0,
            },
        }  # fmt: skip
        response = await client.post(f"{ROOT}/invocations", json={"inputs": ["a b"]})
        assert response.json() == {"predictions": [{"generated_text": "a b"}]}


@looped
async def test_only_a_complete_stream_ends_well(tmp_path):
    async with chatting(tmp_path) as client:
        response = await client.post(CHAT, json=saying("a b c d", stream=True, stop="b c"))
        *chunks, done = events(response.text)
        choices = [json.loads(each)["choices"][0] for each in chunks]
        assert "".join(each["delta"].get("content", "") for each in choices) == "a "
        assert (choices[-1]["finish_reason"], done) == ("stop", "[DONE]")
        assert "/folder" not in response.text
        for word in ("FAIL", "CUT", "END"):
            received = ""
            # The word before it may arrive together with the failure, and then nothing has begun.
            try:
                async with client.stream(
                    "POST", CHAT, json=saying(f"a {word}", stream=True)
                ) as got:
                    async for text in got.aiter_text():
                        received += text
            except httpx.RemoteProtocolError:
                assert got.status_code == 200
            else:
                assert got.status_code == 500
            assert json.loads(events(received)[-1])["error"]["type"] == "server_error"
        assert error_of(await client.post(CHAT, json=saying("FAIL"))) == (500, None)


@looped
async def test_a_caller_who_leaves_frees_the_engine(tmp_path):
    async with chatting(tmp_path) as client:
        async with client.stream("POST", CHAT, json=saying("a WAIT", stream=True)) as response:
            async for _ in response.aiter_text():
                assert (await client.get(f"{ROOT}/ready")).status_code == 200
                break
        await until((tmp_path / "left").exists)
        (tmp_path / "left").unlink()
        asking = asyncio.create_task(client.post(CHAT, json=saying("WAIT")))
        await until((tmp_path / "waits").exists)
        asking.cancel()
        await until((tmp_path / "left").exists)
        assert (await client.post(CHAT, json=saying("hi"))).status_code == 200


@looped
async def test_the_death_of_the_engine_is_reported_and_breaks_its_stream(tmp_path):
    reasons = queue.Queue()
    async with chatting(tmp_path, reasons.put) as client:
        async with client.stream("POST", CHAT, json=saying("a WAIT", stream=True)) as response:
            os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)
            with pytest.raises(httpx.RemoteProtocolError):
                await response.aread()
        assert "killed by signal 9" in reasons.get(timeout=PATIENCE)


@pytest.mark.parametrize("size", [1, 2, 3, 50])
def test_a_stop_sequence_is_found_across_pieces(size):
    for text, wanted in [("aab abac x", "aab "), ("a ab aba", "a ab aba"), ("x\n\ny", "x")]:
        stop = StopFilter(["abac", "\n\n"])
        pieces = [stop.feed(text[at : at + size], False) for at in range(0, len(text), size)]
        assert "".join(pieces) + stop.feed("", True) == wanted


@looped
async def test_a_chat_without_a_seed_does_not_continue_from_another_callers(tmp_path):
    async with chatting(tmp_path) as client:
        answers = [await client.post(CHAT, json=saying("hi", seed=n)) for n in (7, None) * 2]
    seeds = [each.json()["asked"]["seed"] for each in answers]
    assert (seeds[::2], len(set(seeds))) == ([7, 7], 3)
    assert [count_batched_tokens(seed, 1, 9) for seed in (*seeds, MAX_SEED)] == [0, 9, 0, 9, 0]
    assert [count_batched_tokens(seeds[1], MAX_CHAT_TOKENS + n, 9) for n in (-2, 2)] == [2, 0]


@pytest.mark.parametrize("attention", ["sdpa", "eager"])
@pytest.mark.parametrize("positions", ["default", "dynamic", "longrope"])
def test_a_model_that_a_batch_would_change_gets_none(attention, positions):
    text = SimpleNamespace(rope_parameters={"rope_type": positions})
    config = SimpleNamespace(_attn_implementation=attention, get_text_config=lambda: text)
    assert (not find_obstacle(config)) == ((attention, positions) == ("sdpa", "default"))


@looped
async def test_chats_run_at_once_up_to_the_size_of_the_batch(tmp_path):
    endless = saying("a WAIT", stream=True)
    async with chatting(tmp_path, batch=2) as client, client.stream("POST", CHAT, json=endless):
        response = await client.post(CHAT, json=saying("hi"))
        assert (response.status_code, response.headers["Grampus-Concurrency"]) == (200, "2")
        async with client.stream("POST", CHAT, json=endless):
            third = asyncio.create_task(client.post(CHAT, json=saying("hi")))
            while not re.search(r"waiting.*} 1\b", (await client.get(f"{ROOT}/metrics")).text):
                assert not (await asyncio.wait([third], timeout=0.01))[0]
            rows = await client.post(f"{ROOT}/invocations", json={"inputs": ["a", "b"]})
            assert rows.status_code == 413
        assert (await third).status_code == 200


class Numbers(Lengths):
    """Stands in for CrossEncoder. A document begins with its score, and a template adds a token."""

    def tokenizer(self, texts, text_pair=None, **_):
        return Words()([f"{text} {(text_pair or [''])[0]}" for text in texts])

    tokenizer.decode = " ".join

    def preprocess(self, pairs, **_):
        return {"input_ids": [[*pairs[0], "template"]]}

    def predict(self, pairs, **_):
        return np.array([float(text.split()[0].replace("document", "0")) for _, text in pairs])


def test_a_reranker_without_a_template_has_room_for_all_its_tokens(monkeypatch):
    monkeypatch.setitem(sys.modules, "sentence_transformers", SimpleNamespace(CrossEncoder=Numbers))
    monkeypatch.setattr(Numbers, "preprocess", lambda _, pairs, **__: {"input_ids": pairs})
    version = ModelFolder(Path(), Manifest(ModelFormat.HUGGINGFACE, (), ""))
    pair = {"text": np.array(["q"], object), "text_pair": np.array(["1 b c d"], object)}
    assert Reranker(version, HuggingFaceModel("text-ranking")).predict(pair)["score"] == [1]


@looped
async def test_a_reranker_sorts_documents_and_cuts_none_unasked(monkeypatch):
    monkeypatch.setitem(sys.modules, "sentence_transformers", SimpleNamespace(CrossEncoder=Numbers))
    version = ModelFolder(Path(), Manifest(ModelFormat.HUGGINGFACE, (), ""))
    model = Reranker(version, HuggingFaceModel("text-ranking"))
    async with replica(model, kind=ModelFormat.HUGGINGFACE) as client:

        async def rank(documents, **fields):
            body = {"query": "q", "documents": documents, **fields}
            return await client.post(f"{ROOT}/v1/rerank", json=body)

        assert (await rank(["1", {"text": "3 b c"}, "2"], top_n=2)).json()["results"] == [
            {"index": 1, "relevance_score": 3, "document": {"text": "3 b c"}},
            {"index": 2, "relevance_score": 2, "document": {"text": "2"}},
        ]
        assert (await rank([])).json()["results"] == []
        assert "at most 4" in (await rank(["1 b c d"])).json()["error"]["message"]
        cut = await rank(["1 b c d"], truncate=True, return_documents=False)
        assert cut.json()["results"] == [{"index": 0, "relevance_score": 1}]
        assert error_of(await rank([{"title": "t"}])) == (400, "documents")
        lines = {
            b"%b: %b\r\n" % pair for pair in (await rank(["nan"], model="delay@3")).headers.raw
        }
        assert lines >= {PINNED_LINE, OUTPUT_LINES[Quality.NON_FINITE]}


@pytest.fixture
def reranker(monkeypatch):
    version = ModelFolder(Path(), Manifest(ModelFormat.HUGGINGFACE, (), ""))
    monkeypatch.setitem(sys.modules, "sentence_transformers", SimpleNamespace(CrossEncoder=Numbers))
    return Reranker(version, HuggingFaceModel("text-ranking"))


@looped
async def test_a_reranker_takes_the_options_of_coheres_clients(reranker):
    async with replica(reranker, kind=ModelFormat.HUGGINGFACE) as client:

        async def rank(version, *documents, **fields):
            body = {"query": "q", "documents": documents, **fields}
            return (await client.post(f"{ROOT}/{version}/rerank", json=body)).json()

        long = "1 b c 5 e f 9"
        for version, fields, score, cut in (
            ("v2", {}, 1, [1]),
            ("v2", {"max_tokens_per_doc": 2}, 1, [0, 1]),
            ("v1", {"max_chunks_per_doc": 2}, 5, [1]),
            ("v1", {"max_chunks_per_doc": 3}, 9, None),
        ):
            answer = await rank(version, "0 b c", long, **fields)
            assert [each["relevance_score"] for each in answer["results"]] == [score, 0]
            assert ("document" in answer["results"][0]) == (version == "v1")
            assert str(cut) in str(answer.get("meta"))
        assert "at most 4" in str(await rank("v2", long, truncate=False))
        assert "the query fills" in str(await rank("v2", "1", query="a b c d"))
        assert "meta" not in await rank("v2", priority=1)
        document = {"id": 7, "text": "1", "title": "2"}
        for fields, score in (None, 1), (["title", "text"], 2):
            (found,) = (await rank("v1", document, rank_fields=fields))["results"]
            assert (found["document"], found["relevance_score"]) == (document, score)
        assert (await rank("v1", document, rank_fields=["id"]))["error"]["param"] == "documents"


@looped
async def test_a_request_for_another_kind_of_model_or_without_v1_is_told_so():
    async with replica(FunctionModel(THREE, sums)) as client:
        assert "delay isn't a chat model" in (await client.post(CHAT)).json()["error"]["message"]
        assert "isn't an embedding model" in (await client.post(EMBED)).text
        assert "/v1" in (await client.post(f"{ROOT}/chat/completions")).text


@looped
async def test_a_route_of_the_model_is_no_base_url():
    model = "/v2/models/delay"
    bases = f"{model}/infer", f"{model}/versions/3/infer", model, f"{ROOT}/invocations"
    async with replica(FunctionModel(THREE, sums)) as client:
        for base in (*bases, f"{ROOT}{model}/infer"):
            for route in (f"{model}/infer", "/v2/health/ready"):
                assert "give KServe's or Triton's client" in (await client.post(base + route)).text
        assert "OpenAI's client" in (await client.post(f"{model}/infer/chat/completions")).text
        assert "is not here" in (await client.post(f"{model}/versions/99/infer")).text


@looped
async def test_a_replica_tells_preflights_that_its_callers_get_plain_values():
    async with replica(FunctionModel(THREE, sums)) as client:
        assert "plain_callers" not in (await client.get(f"{ROOT}/example")).text
        (await client.post(f"{ROOT}/invocations", json={"inputs": [[1, 2, 3]]})).raise_for_status()
        assert "plain_callers" in (await client.get(f"{ROOT}/example")).text
