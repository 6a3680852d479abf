"""Warm attempts draw from PyTorch's generator as fresh processes do."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

import pytest

from grampus.tasks.launch import LaunchSettings
from tests.integration.warm_house import tell
from tests.support.processes.warden_ground import until

#: Like PyTorch, it seeds its generator at random on import, and not again after a fork.
IMITATION = """
import os, random, types
class Generator:
    def seed(self): self.manual_seed(int.from_bytes(os.urandom(8), "big"))
    def manual_seed(self, seed): self.first, self.numbers = seed, random.Random(seed)
    def initial_seed(self): return self.first
    def get_state(self):
        state = list(self.numbers.getstate()[1])
        return types.SimpleNamespace(tolist=lambda: state)
    def set_state(self, state): self.numbers.setstate((3, tuple(state.tolist()), None))
default_generator = Generator()
default_generator.seed()
manual_seed = default_generator.manual_seed
def rand(size): return default_generator.numbers.random()
"""


@pytest.fixture(params=["imitation", pytest.param("real", marks=pytest.mark.peers)])
def import_torch(request, tmp_path, monkeypatch):
    """The lines with which a module imports PyTorch."""
    if request.param == "imitation":
        folder = tmp_path / "site"
        folder.mkdir()
        (folder / "torch.py").write_text(IMITATION)
    else:
        folder = real_folder()
        libraries = {"LD_LIBRARY_PATH": str(folder.parents[1])}  # Where conda keeps MKL.
        monkeypatch.setattr(
            "tests.integration.warm_house.LaunchSettings",
            lambda env: LaunchSettings(env | libraries),
        )
    return f"import sys; sys.path.append({str(folder)!r})\nimport torch\n"


def real_folder():
    torchrun = shutil.which(os.environ.get("TORCHRUN", "torchrun"))
    version = "python{}.{}".format(*sys.version_info[:2])
    folder = torchrun and Path(torchrun).parents[1] / "lib" / version / "site-packages"
    if not folder or not (folder / "torch").is_dir():
        pytest.skip(f"needs PyTorch for {version}: set TORCHRUN to the path of its torchrun")
    if any(folder.glob("torch/lib/libtorch_cuda*")):
        pytest.skip("needs the CPU build of PyTorch, because others are too large to start warm")
    return folder


@pytest.mark.parametrize(
    ("on_import", "is_warm", "distinct"),
    [
        ("", True, 4),
        ("torch.manual_seed(0)", False, 1),
        ("torch.manual_seed(0); torch.rand(1); GRAMPUS_WARM = True", True, 1),
        ("weight = torch.rand(1)", False, 4),
        ("weight = torch.rand(1); GRAMPUS_WARM = True", True, 4),
    ],
    ids=["unseeded", "seeded", "seeded-shared", "drawn", "drawn-shared"],
)
def test_draws_as_in_a_fresh_process(tmp_path, import_torch, on_import, is_warm, distinct):
    async def story(house):
        drawn = [(await house.run("draw"))[1]]  # The first attempt is always cold.
        await house.run("nothing")  # The second one starts a fork server.
        if is_warm:
            await house.warm_up()
        else:
            await until(lambda: "randomness from torch" in house.log(), "it is declined", 30)
        for _ in range(3):
            n = house.start("draw")
            assert (await house.ground.ended(n)).exit == 0
            assert await house.is_warm(n) == is_warm
            drawn.append(house.result(n))
        assert len(set(drawn)) == distinct

    tell(tmp_path, f"{import_torch}{on_import}\ndef draw(): return float(torch.rand(1))", story)
