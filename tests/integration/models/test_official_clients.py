"""OpenAI's and Cohere's own clients reach a replica through a gateway. The models are stand-ins."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from grampus.auth.endpoints import attempt_secret, service_token
from grampus.domain.model import ModelFormat
from tests.integration.models.test_replica_openai import chatting, embedder, reranker  # noqa: F401
from tests.support.looped import looped_within
from tests.support.processes import replica_ground
from tests.support.processes.gateway_ground import KEY, Service, gateway
from tests.support.requirements import CLIENTS_PYTHON

pytestmark = [pytest.mark.peers, pytest.mark.api_clients]


@pytest.mark.parametrize("kind", ["chat", "embeddings", "rerank"])
@looped_within(150)
async def test_the_official_client_works(kind, request, tmp_path, monkeypatch):
    monkeypatch.setattr(replica_ground, "SECRET", attempt_secret(KEY, "delay", 7))
    if kind == "chat":
        replica = chatting(tmp_path)
    else:
        model = request.getfixturevalue("reranker" if kind == "rerank" else "embedder")
        replica = replica_ground.replica(model, kind=ModelFormat.HUGGINGFACE)
    async with replica as client, gateway() as ground:
        service = Service("delay")
        service.port = client.base_url.port
        ground.router.replace([service.view(model=3)])
        script, url = (
            Path(__file__).parent.with_name("official_clients.py"),
            f"http://127.0.0.1:{ground.port}",
        )
        command = [CLIENTS_PYTHON, "-I", script, url, service_token(KEY, "delay", 0), kind]
        done = await asyncio.to_thread(
            subprocess.run, command, env={}, capture_output=True, text=True, timeout=120
        )
    assert done.returncode == 0, done.stderr
