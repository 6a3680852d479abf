"""Bookings on a real node with fake GPUs: what `apply`, `explain` and `worker list` say, and a
preemption."""

from tests.support.fakes.fake_gpus import FakeGpus
from tests.support.processes.node import Ground, until

FLOWS = """
workflow: sweep
tasks:
  tune: {shell: sleep 600, map: [1, 2, 3], resources: {gpu: 1}, preemptible: true}
---
workflow: urgent
tasks:
  train: {shell: echo $CUDA_VISIBLE_DEVICES, resources: {gpu: 2}, priority: 1}
---
workflow: typo
tasks:
  train: {shell: "true", resources: {gpu: 1, gpu_type: H10}}
"""


def test_a_sweep_fills_the_gpus_and_gives_way(tmp_path):
    ground = Ground(tmp_path)
    ground.env.update(FakeGpus(tmp_path / "gpus").env)
    with ground.up("--gpus", "all", "--label", "zone=a"), ground.client() as client:

        def holders():
            resources = client.workers()[0].resources
            return [each.task for gpu in resources.gpus for each in gpu.holders]

        until(lambda: (found := client.workers()[0].resources) and found.gpus)
        applied = ground.cli("workflow", "apply", str(ground.write("flows.yaml", FLOWS)))
        assert "did you mean `H100`" in applied.stderr
        sweep = client.start("sweep")
        until(lambda: holders() == ["tune.0", "tune.1"])
        until(lambda: [each.task for each in client.resource_queue().queue] == ["tune.2"])
        reason = client.explain(sweep.id).tasks[-1].reasons[0]
        assert f"1 GPU used by {sweep.id}/tune.0" in reason.text
        listed = ground.cli("worker", "list").stdout
        assert all(each in listed for each in ("zone=a", "2/2", f"{sweep.id}/tune.2"))

        urgent = client.wait(client.start("urgent").id, timeout=60)
        assert "".join(each.text for each in client.logs(urgent, "train")) == "0,1\n"
        until(lambda: len(holders()) == 2)
        client.cancel(sweep)
