"""Measures what serving adds to real Hugging Face models. Everything computes with one thread.

    python -m benchmarks.huggingface embeddings [--peers-python PYTHON] [--rounds 3] [--seconds 5]
    python -m benchmarks.huggingface chat [--requests 100]
    python -m benchmarks.huggingface chats [--rounds 3]

`embeddings` sends single sentences to MiniLM from 16 clients, and compares that with the library's
own rate for batches of 16. PYTHON has mlflow, bentoml and sentence-transformers. `chat` compares
the time to the first token through the gateway with that from `transformers serve` directly.
`chats` starts four answers of 64 tokens at once, and prints the time to the slowest first token.

Run it with the Python that `make test-peers` installs into `.venv/huggingface`.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from benchmarks.model_peers import APPS
from benchmarks.node import running

MINILM, SMOL = "sentence-transformers/all-MiniLM-L6-v2", "HuggingFaceTB/SmolLM2-135M-Instruct"
CLIENTS = 16
START_TIMEOUT_S = 600
SENTENCES = [
    f"{who} {what} {when}."
    for who in ("The ferry", "A colleague of mine", "Our oldest customer", "The night train")
    for what in ("arrived", "was delayed by a storm", "never turned up", "left without us")
    for when in ("today", "last Tuesday", "twice in the same week", "shortly before midnight")
]
_SAVE_FOR_MLFLOW = """
import sys, mlflow
from sentence_transformers import SentenceTransformer
mlflow.sentence_transformers.save_model(
    SentenceTransformer(sys.argv[1]), sys.argv[2], pip_requirements=["sentence-transformers"]
)
"""


class Target(NamedTuple):
    url: str
    headers: dict[str, str]
    #: The field of the request that has the sentences.
    field: str = "inputs"

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(urlsplit(self.url).netloc, timeout=START_TIMEOUT_S)

    def post(
        self, connection: http.client.HTTPConnection, body: object
    ) -> http.client.HTTPResponse:
        headers = {**self.headers, "Content-Type": "application/json"}
        connection.request("POST", urlsplit(self.url).path, json.dumps(body).encode(), headers)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"{self.url}: {response.status} {response.read()[:300]!r}")
        return response


def download(repository: str) -> str:
    from huggingface_hub import snapshot_download

    return str(snapshot_download(repository, allow_patterns=["*.json", "*.txt", "*.safetensors"]))


@contextmanager
def served(model: str, route: str, field: str = "inputs") -> Iterator[Target]:
    with tempfile.TemporaryDirectory() as folder, running() as node:
        node.client.models.add("bench", model)
        Path(folder, "bench.yaml").write_text("service: bench\nmodel: bench\n")
        node.client.apply(f"{folder}/bench.yaml")
        service = node.client.service("bench")
        yield Target(f"{service.wait(START_TIMEOUT_S).url}{route}", service.headers(), field)


@contextmanager
def started(command: Sequence[str], target: Target, body: object, **env: str) -> Iterator[Target]:
    """Runs another server, and waits until it answers."""
    with tempfile.TemporaryDirectory() as folder, Path(folder, "log").open("w+") as log:
        env |= {
            "PATH": f"{Path(command[0]).parent}:{os.environ['PATH']}", "PYTHONPATH": str(APPS),
            "BENTOML_HOME": folder, "BENTOML_DO_NOT_TRACK": "True", "HF_HUB_OFFLINE": "1",
            "MLFLOW_TRACKING_URI": f"sqlite:///{folder}/runs.db", "UVICORN_ACCESS_LOG": "false",
        }  # fmt: skip
        process = subprocess.Popen(
            command, cwd=folder, env=os.environ | env, stdout=log, stderr=log,
            start_new_session=True,
        )  # fmt: skip
        try:
            deadline = time.monotonic() + START_TIMEOUT_S
            while True:
                with suppress(OSError), closing(target.connect()) as connection:
                    target.post(connection, body).read()
                    break
                if process.poll() is not None or time.monotonic() > deadline:
                    log.seek(0)
                    raise SystemExit(f"{command[0]} doesn't answer:\n{log.read()[-3000:]}")
                time.sleep(0.5)
            yield target
        finally:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(15)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def load(target: Target, seconds: float) -> float:
    """Returns the sentences per second if each client waits for its answer before it asks again."""
    sentences, began = itertools.cycle(SENTENCES), time.monotonic()

    def ask(_: int) -> int:
        count = 0
        with closing(target.connect()) as connection:
            while time.monotonic() - began < seconds:
                target.post(connection, {target.field: [next(sentences)]}).read()
                count += 1
        return count

    with ThreadPoolExecutor(CLIENTS) as clients:
        return sum(clients.map(ask, range(CLIENTS))) / (time.monotonic() - began)


def encode_batches(encode: Callable[[list[str]], object], seconds: float) -> float:
    sentences, began, count = itertools.cycle(SENTENCES), time.monotonic(), 0
    while time.monotonic() - began < seconds:
        encode([*itertools.islice(sentences, CLIENTS)])
        count += CLIENTS
    return count / (time.monotonic() - began)


def start_peers(stack: ExitStack, python: str, model: str, port: int) -> dict[str, Target]:
    programs, body = Path(python).absolute().parent, {"inputs": SENTENCES[:1]}
    saved = f"{stack.enter_context(tempfile.TemporaryDirectory())}/model"
    subprocess.run([python, "-c", _SAVE_FOR_MLFLOW, model, saved], check=True, capture_output=True)
    mlflow = [f"{programs}/mlflow", "models", "serve", "-m", saved, "--env-manager", "local"]
    bentoml = [f"{programs}/bentoml", "serve", "bentoml_embeddings:Bench"]
    peers = {
        "mlflow models serve": (mlflow, "invocations"),
        "BentoML, batching": (bentoml, "embed"),
    }
    found = {}
    for number, (name, (command, route)) in enumerate(peers.items(), port):
        command += ["--host", "127.0.0.1", "--port", str(number)]
        target = Target(f"http://127.0.0.1:{number}/{route}", {})
        found[name] = stack.enter_context(started(command, target, body, MODEL=model))
    return found


def embeddings(options: argparse.Namespace) -> None:
    from sentence_transformers import SentenceTransformer

    model, own = download(MINILM), "the library, batches of 16"
    with ExitStack() as stack:
        targets = {"Grampus": stack.enter_context(served(model, "v1/embeddings", "input"))}
        if options.peers_python:
            targets |= start_peers(stack, options.peers_python, model, options.port)
        works = {own: partial(encode_batches, SentenceTransformer(model).encode)}
        works |= {name: partial(load, target) for name, target in targets.items()}
        rates: dict[str, list[float]] = {name: [] for name in works}
        for work in works.values():
            work(options.seconds / 2)
        for _ in range(options.rounds):
            for name, work in works.items():
                rates[name].append(work(options.seconds))
    for name, found in rates.items():
        rate, share = (
            statistics.median(found),
            statistics.median(found) / statistics.median(rates[own]),
        )
        spread = f"{min(found):.0f} to {max(found):.0f}"
        print(f"{name:28} {rate:5.0f} sentences/s ({spread}), {share:.2f} of the library")


def time_stream(target: Target, body: object) -> tuple[float, float]:
    """Returns the times in ms until the first event of an answer, and until its first token."""
    with closing(target.connect()) as connection:
        connection.connect()
        began = time.perf_counter()
        events = [
            (json.loads(line[6:]), (time.perf_counter() - began) * 1000)
            for line in target.post(connection, body)
            if line.startswith(b"data: {")
        ]
    return events[0][1], next(at for e, at in events if e["choices"][0]["delta"].get("content"))


def shrink(model: str, folder: str) -> str:
    """Saves the model with one small, random layer, so that it answers within milliseconds."""
    from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer

    config = AutoConfig.from_pretrained(
        model, num_hidden_layers=1, hidden_size=36, intermediate_size=36, head_dim=4
    )
    AutoModelForCausalLM.from_config(config, dtype="float32").save_pretrained(folder)
    AutoTokenizer.from_pretrained(model).save_pretrained(folder)
    return folder


def chat(options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as folder:
        model = download(SMOL)
        compare_streams(shrink(model, folder) if options.tiny else model, options)


def compare_streams(model: str, options: argparse.Namespace) -> None:
    messages = [{"role": "user", "content": "Why do whales sing?"}]
    body = {"messages": messages, "stream": True, "max_tokens": 1, "temperature": 0}
    command = [f"{Path(sys.executable).parent}/transformers", "serve", model]
    command += ["--host", "127.0.0.1", "--port", str(options.port)]
    direct = Target(f"http://127.0.0.1:{options.port}/v1/chat/completions", {})
    with served(model, "v1/chat/completions") as gateway, started(command, direct, body):
        pairs = [
            (time_stream(direct, body), time_stream(gateway, body)) for _ in range(options.requests)
        ]
    # The first event comes before the model computes, whose time varies by more than Grampus adds.
    for at, what in enumerate(("first event", "first token")):
        theirs, ours = ([times[at] for times in side] for side in zip(*pairs, strict=True))
        added = statistics.median(own - other for own, other in zip(ours, theirs, strict=True))
        print(
            f"{what}: transformers serve {statistics.median(theirs):.1f} ms, Grampus"
            f" {statistics.median(ours):.1f} ms, median difference {added:.1f} ms"
        )


def time_four_chats(target: Target) -> float:
    def ask(topic: str) -> float:
        messages = [{"role": "user", "content": f"Write a long story about {topic}."}]
        body = {"messages": messages, "stream": True, "max_tokens": 64, "temperature": 0}
        return time_stream(target, body)[1]

    with ThreadPoolExecutor(4) as clients:
        return max(clients.map(ask, ["whales", "trains", "a storm", "the moon"]))


def chats(options: argparse.Namespace) -> None:
    with served(download(SMOL), "v1/chat/completions") as target:
        for _ in range(options.rounds):
            print(f"the slowest first token of four chats: {time_four_chats(target):.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("work", choices=["embeddings", "chat", "chats"])
    parser.add_argument("--peers-python")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--requests", type=int, default=100)
    parser.add_argument("--tiny", action="store_true", help="chat with a model of one small layer")
    parser.add_argument("--port", type=int, default=18_741, help="the first of two, for peers")
    options = parser.parse_args()
    os.environ |= {"OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1", "DO_NOT_TRACK": "1"}
    {"embeddings": embeddings, "chat": chat, "chats": chats}[options.work](options)


if __name__ == "__main__":
    main()
