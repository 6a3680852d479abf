"""Approvals on a real node, from the command line."""

from grampus.domain.run import RunState
from tests.support.processes.node import Ground, until

FLOW = """
workflow: prices
tasks:
  pull: {shell: "echo '{\\"rows\\": [1, 2, 3]}' > $GRAMPUS_OUTPUT"}
  ok:
    approve:
      text: "Load {{ tasks.pull.output.rows | length }} rows?"
      fields: {limit: {type: int, default: 1000}}
  load: {shell: "echo limit={{ tasks.ok.output.fields.limit }} > $GRAMPUS_OUTPUT"}
  never: {approve: Really?, when: "{{ false }}"}
  late: {approve: {text: Quick?, expires: 1s}, optional: true}
"""


def test_a_run_waits_for_an_answer_across_a_restart(tmp_path):
    ground = Ground(tmp_path)
    with ground.up(), ground.client() as client:
        run = client.start(ground.write("prices.yaml", FLOW)).id
        until(lambda: "ok" in [each.task for each in client.questions(run)], 30)
    with ground.up(), ground.client() as client:
        until(lambda: client.task(run, "late").reason == "nobody answered within 1s", 30)
        assert "Load 3 rows?" in ground.cli("run", "questions", "--mine").stdout
        assert "field:   limit" in ground.cli("run", "questions", "last").stdout
        assert "-f limit" in ground.cli("run", "approve", run, "-f", "limit=many").stderr
        declined = ground.cli("run", "decline", run, "--reason", "too many").stdout
        assert declined.startswith("ok FAILED: declined by ")
        client.retry(run)
        until(lambda: client.questions(run), 30)
        assert ground.cli("run", "approve", "last", "ok", "-f", "limit=500").returncode == 0
        assert client.wait(run).state == RunState.SUCCEEDED
        assert client.result(run, "load") == {"limit": "500"}
        assert sorted(client.result(run, "ok")) == ["at", "by", "fields"]
        story = ground.cli("run", "story", run).stdout
        assert story.count("ok asks for approval: Load 3 rows?") == 2
