"""Real models from the hub on a real node. `huggingface_user.py` has the checks, because they need
PyTorch, which only the Python in HF_PYTHON has."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.support.processes.node import Ground

PYTHON = os.environ.get("HF_PYTHON", "")
USER = Path(__file__).parent.with_name("huggingface_user.py")
pytestmark = [
    pytest.mark.peers,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not PYTHON, reason="needs PyTorch in HF_PYTHON: make test-peers"),
]


def test_a_chat_in_a_batch_gets_the_tokens_that_it_would_get_alone():
    subprocess.run([PYTHON, "-P", USER.with_name("chat_batch_user.py")], check=True)


@pytest.mark.parametrize(
    "check",
    [
        "embeddings", "sentiment", "images", "speech", "chat", "reranker", "questions",
        "translation", "image_embeddings", "other_tasks", "more_tasks", "fine_tuned", "rag",
        "unservable",
    ],
)  # fmt: skip
def test_a_model_answers_as_its_library_does(tmp_path, check):
    ground = Ground(tmp_path, python=PYTHON)
    ground.env |= {"OMP_NUM_THREADS": "1", "XDG_CACHE_HOME": str(tmp_path / "cache")}
    with ground.up():
        done = subprocess.run(
            [PYTHON, "-P", USER, check],
            env=ground.env,
            cwd=tmp_path,
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr[-6000:]
