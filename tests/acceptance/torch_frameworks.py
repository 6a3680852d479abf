"""Runs the training guide's lines for a framework on two nodes and on one, with a crash in each.

`test_gangs.py` starts it in a network namespace, with a folder, torchrun and the guide's heading.
"""

import json
import re
import sys
from pathlib import Path

from tests.acceptance.training.test_gangs import two_workers
from tests.support.waiting import until

GUIDE = Path(__file__).parents[2] / "docs/training/distributed-training.md"
#: Each member has two batches in each of four epochs. The last member fails in the third epoch.
BEFORE = """
import os, torch

nodes, attempt = int(os.environ["WORLD_SIZE"]), os.environ["GRAMPUS_ATTEMPT"]
torch.manual_seed(0)
dataset = [{"x": x, "labels": x.sum()} for x in torch.rand(16 * nodes, 3)]
loader = torch.utils.data.DataLoader(dataset, batch_size=8)
steps = 0


class Model(BASE):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(3, 1)

    def forward(self, x, labels):
        global steps
        steps += 1
        if (attempt, steps, int(os.environ["RANK"])) == ("1", 6, nodes - 1):
            raise ValueError("a bad batch")
        return {"loss": (self.layer(x).squeeze() - labels).square().mean()}

    def training_step(self, batch):
        return self(**batch)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), lr=0.1)


model = original = Model()
optimizer = model.configure_optimizers()
"""
AFTER = """
size = torch.distributed.get_world_size() if torch.distributed.is_initialized() else 1
print(f"\\nended: {size} {steps} {original.layer.weight.sum().item()}.")
"""


def script(heading):
    text = GUIDE.read_text()
    folder = re.search(r"^folder = .*\n", text, re.M)[0]
    lines = re.search(rf"^### {heading}\n.*?```python\n(.*?)```", text, re.M | re.S)[1]
    is_lightning = heading == "Lightning"
    base = "__import__('lightning').LightningModule" if is_lightning else "torch.nn.Module"
    return BEFORE.replace("BASE", base) + folder + lines + AFTER


def train(ground, client, command, nodes):
    task = {"shell": command, "nodes": nodes, "checkpoints": True}
    task |= {"retry": {"max": 1, "delay": "0s"}, "env": {"HF_HUB_OFFLINE": "1"}}
    definition = json.dumps({"workflow": f"on_{nodes}", "tasks": {"train": task}})
    run = client.wait(client.start(ground.write(f"on_{nodes}.yaml", definition)), timeout=600)

    def log(name=None):
        return "".join(piece.text for piece in client.logs(run, name))

    assert run.state == "SUCCEEDED", log()[-5_000:]
    members = ["train.0", "train.1"] if nodes > 1 else ["train"]
    ends = {until(lambda m=m: re.search(r"ended: (\d+) (\d+) \S+", log(m)))[0] for m in members}
    print(nodes, ends, [each.error for each in client.task(run, "train").attempts], flush=True)
    (end,) = ends  # All members have the same weights.
    assert end.startswith(f"ended: {nodes} 4 ")  # They have met, and only two epochs were left.
    if nodes == 1:
        assert client.task(run, "train").attempts[0].error.endswith("ValueError: a bad batch")


def main(folder, torchrun, heading):
    with two_workers(Path(folder)) as ground, ground.client(60) as client:
        file = ground.write("train.py", script(heading))
        for nodes in (2, 1):
            train(ground, client, f"{torchrun} {file}", nodes)


if __name__ == "__main__":
    main(*sys.argv[1:])
