"""The service of the guide on language models, with the real llama.cpp and OpenAI's client."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes.node import Ground
from tests.support.waiting import until

GUIDE = (Path(__file__).parents[3] / "docs/serving/language-model.md").read_text()
#: A Python with the packages gguf and openai.
PYTHON = os.environ.get("HF_PYTHON", sys.executable)
MODEL = """
import gguf, numpy, sys
tokens = ["<unk>", "<s>", "</s>", *(f"<0x{n:02X}>" for n in range(256))]
tokens += [f"▁{sys.argv[2]}{n}" for n in range(61)]
file = gguf.GGUFWriter(sys.argv[1], "llama")
for name, value in dict(
    context_length=512, embedding_length=64, block_count=1, feed_forward_length=64, head_count=2,
    layer_norm_rms_eps=1e-5, tokenizer_model="llama", token_list=tokens,
    token_scores=[0.0] * 320, token_types=[2, 3, 3] + [6] * 256 + [1] * 61,
).items():
    getattr(file, f"add_{name}")(value)
shapes = {"token_embd": (320, 64), "output": (320, 64), "output_norm": (64,)}
shapes |= {f"blk.0.{n}_norm": (64,) for n in ("attn", "ffn")}
layers = "attn_q attn_k attn_v attn_output ffn_gate ffn_up ffn_down".split()
shapes |= {f"blk.0.{n}": (64, 64) for n in layers}
random = numpy.random.default_rng(0)
for name, shape in shapes.items():
    file.add_tensor(f"{name}.weight", random.normal(0, 0.02, shape).astype("f4"))
file.write_header_to_file(), file.write_kv_data_to_file(), file.write_tensors_to_file()
file.close()
"""
#: Random weights would also produce bytes that are no text, and never stop.
ONLY_WORDS = "stream=True, max_tokens=50, logit_bias={str(n): -100 for n in range(259)}"


@pytest.mark.peers
def test_llama_cpp_follows_an_alias_and_streams_to_an_openai_client(tmp_path):
    if not shutil.which("llama-server"):
        pytest.skip("needs llama-server on PATH: conda install -c conda-forge llama.cpp")
    if subprocess.run([PYTHON, "-c", "import gguf, openai"], capture_output=True).returncode:
        pytest.skip("needs a Python after `pip install gguf openai`, named by HF_PYTHON")
    ground = Ground(tmp_path)
    (service,) = re.findall(r"```yaml\n([^`]*llama-server[^`]*)```", GUIDE)
    (program,) = re.findall(r"```python\n(from openai .*?)```", GUIDE, re.DOTALL)
    file = ground.write("chat.yaml", service.replace("--alias", "-t 1 --alias"))

    def add(letter):
        """Adds a version whose words begin with this letter."""
        subprocess.run([PYTHON, "-c", MODEL, tmp_path / "chat.gguf", letter], check=True)
        done = ground.cli("model", "add", "quantized", f"{tmp_path}/chat.gguf", "--alias", "prod")
        assert done.returncode == 0, done.stderr

    with ground.up(), ground.client() as client:
        add("a")
        done = ground.cli("service", "apply", str(file), "--wait", timeout=120)
        assert done.returncode == 0, done.stderr
        chat = client.service("chat")
        program = program.replace("http://127.0.0.1:8472", chat.url.partition("/services/")[0])
        argv = [PYTHON, "-c", program.replace("stream=True", ONLY_WORDS)]

        def letters():
            env = {"OPENAI_API_KEY": chat.token()}
            words = subprocess.check_output(argv, env=env, timeout=120, text=True).split()
            assert len(words) == 50
            return {word[0] for word in words}

        assert letters() == {"a"}
        add("b")
        until(lambda: letters() == {"b"}, 240)
        refused = subprocess.run(argv, env={"OPENAI_API_KEY": "x"}, capture_output=True, text=True)
        assert "AuthenticationError" in refused.stderr
