"""Adds and serves a model, in the process of the test or on a node."""

from __future__ import annotations

import asyncio
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Any
from unittest.mock import patch

import httpx

from grampus.domain.workflow import Score
from grampus.http_client.address import Address
from grampus.http_client.transport import Transport
from grampus.sdk.models.loaded import LoadedModel
from grampus.sdk.models.prediction import Predictor
from grampus.sdk.models.prepare import prepare
from grampus.sdk.models.upload import hash_files
from grampus.serving.main import Replica
from grampus.serving.settings import Settings
from grampus.tasks.models.opening import open_model, read_folder
from tests.support.zoo.entry import Entry

#: Reading them takes longer than all predictions of a model, and they don't change.
_installed_packages = cache(metadata.packages_distributions)


@dataclass
class Served:
    #: A folder for files of the test.
    folder: Path
    #: A client of the replica or the gateway.
    http: httpx.Client
    name: str
    #: Like `models.predict`, without the name of the service.
    predict: Callable[..., Any]
    #: What `models.load` returns.
    loaded: Any
    #: Scores a file into a folder. Takes the fields of a `score` task.
    score: Callable[..., Any]

    @property
    def invocations(self) -> str:
        return f"/services/{self.name}/invocations"

    @property
    def v2(self) -> str:
        return f"/v2/models/{self.name}"


def add(entry: Entry, folder: Path, strict: bool = True) -> Path:
    """Writes the version that `models.add` makes, as a worker stores it, and returns its folder.
    Without `strict`, it's a version that an earlier release has added."""
    with patch.object(metadata, "packages_distributions", _installed_packages):
        prepared = prepare(entry.source, folder=folder, **entry.add)
    manifest, _ = hash_files(prepared, lambda progress: None)
    version = folder / "version"
    for file in prepared.files:
        path = version / "files" / file.path
        path.parent.mkdir(parents=True, exist_ok=True)
        source = file.source
        path.write_bytes(source.read_bytes() if isinstance(source, Path) else source)
    (version / "manifest.json").write_bytes(manifest.with_strict(strict).content())
    return version


@contextmanager
def in_process(version: Path) -> Iterator[Served]:
    """Serves a version with the code of replicas, of the client and of `score` tasks."""
    from grampus.tasks.scoring.table_scoring import score_tables

    def score(source: Path, target: Path, **fields: Any) -> Any:
        action = Score("zoo", (str(source),), str(target), **fields)
        arguments = action, str(version), [str(source)], str(target), "run", "part"
        return score_tables(*arguments)

    path = [*sys.path]
    try:
        with (
            _replica(version) as url,
            httpx.Client(base_url=url, trust_env=False, timeout=60, verify=False) as http,
            closing(Transport([Address(url, None)], 60)) as transport,
        ):
            predictor = Predictor(transport, "zoo", 60)
            # There is no API that could name the gateways.
            predictor._gateways = transport
            predictor._read_datatypes(transport)

            def predict(inputs: Any, **more: Any) -> Any:
                return predictor.predict(inputs, None, **more)

            yield Served(
                version.parent, http, "zoo", predict, LoadedModel(open_model(version)), score
            )
    finally:
        sys.path[:] = path


@contextmanager
def _replica(version: Path) -> Iterator[str]:
    """Yields the URL of a replica that runs on a thread. It asks for no secret."""
    settings = Settings(1, "", version, "zoo", "1", "/services/zoo", 64, 1)
    started: Future[Callable[[], Any]] = Future()

    async def serve(listener: socket.socket) -> None:
        loop, ending = asyncio.get_running_loop(), asyncio.Event()
        try:
            replica = Replica(settings, read_folder(version), open_model(version))
        except BaseException as error:
            started.set_exception(error)
            return
        server = await loop.create_server(replica.connect, sock=listener)
        started.set_result(lambda: loop.call_soon_threadsafe(ending.set))
        await ending.wait()
        server.close()
        for connection in [*replica._connections]:
            connection.transport.abort()
        await asyncio.sleep(0)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        thread = threading.Thread(target=asyncio.run, args=[serve(listener)], daemon=True)
        thread.start()
        end = started.result(120)
        try:
            yield url
        finally:
            end()
            thread.join(60)
