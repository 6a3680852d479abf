"""What apply version 8 added: users with their credentials, deployments, jobs, metrics, run files
and approvals. The test credentials are stored under `/team/`, so they travel with the folder."""

from __future__ import annotations

import contextlib
from datetime import UTC, datetime, timedelta

import httpx
import pytest

from grampus.errors import Refused
from grampus.sdk.client import Client
from tests.promises.publishing_again import check_versions
from tests.support.processes.node import Ground, until

PASSWORD = "a pod of seven orcas"
PROJECT = """
workflow: lab_train
tags: [research]
owners: [anna]
tasks:
  fit:
    shell: |
      echo '{"step": 1, "loss": 0.5}' >> "$GRAMPUS_METRICS"
      echo '{"step": 2, "loss": 0.25}' >> "$GRAMPUS_METRICS"
      echo weights > model.txt
    files: [model.txt]
  ok:
    approve: {text: Ship, who: [anna], fields: {limit: {type: int, default: 1}}, expires: 3650d}
    after: fit
  release: {shell: "echo limit={{ tasks.ok.output.fields.limit }} >> $GRAMPUS_OUTPUT"}
"""


def server_of(client: Client) -> str:
    return client.hook_url("ping").partition("/api/")[0]


def log_in(client: Client, **body: str) -> httpx.Response:
    url = server_of(client)
    return httpx.post(f"{url}/api/v1/login", json=body, timeout=60)


def write_project(ground: Ground):
    (ground.folder / "lab").mkdir(exist_ok=True)
    ground.write("lab/grampus.yaml", "project: lab\nformat: 3\nworkflows: [.]\n")
    return ground.write("lab/train.yaml", PROJECT).parent


def fill_team(client: Client, ground: Ground) -> None:
    """Anna has a password, a token and a revoked one. Ben is invited, and Cleo is disabled. Anna
    has a webhook, a job and two runs, one of which still waits for its approval."""
    client.users.add("anna", "admin")
    client.users.add("ben", "author", "lab_*")
    client.users.add("cleo", "viewer")
    client.users.disable("cleo")
    invitation = client.users.invite("anna").invitation
    log_in(client, invitation=invitation, password=PASSWORD).raise_for_status()
    token, revoked = (client.tokens.create(name, user="anna") for name in ("laptop", "lost"))
    client.tokens.revoke(revoked.id)
    with Client(server_of(client), token.token) as anna:
        invited = anna.users.invite("ben")
        kept = {
            "token": token.token,
            "token/expires": token.expires.isoformat(),
            "revoked": revoked.token,
            "invitation": invited.invitation,
            "invitation/expires": invited.expires.isoformat(),
            "hook": anna.put_hook("ping").token,
        }
        for name, value in kept.items():
            client.kv.put(f"/team/{name}", value)
        anna.deploy(write_project(ground))
        approved = anna.submit("lab_train").id
        anna.submit("lab_train")
        until(lambda: len(anna.questions(workflow="lab_train")) == 2)
        anna.approve(approved, "ok", {"limit": 5})
        assert anna.wait(approved, 60).state == "SUCCEEDED"
    ground.env |= {"GRAMPUS_SERVER": server_of(client), "GRAMPUS_TOKEN": token.token}
    (ground.folder / "churn").mkdir()
    with contextlib.chdir(ground.write("churn/job.sh", "echo rows=7 >> $GRAMPUS_OUTPUT\n").parent):
        done = ground.cli("submit", "--", "sh", "job.sh")
    assert done.returncode == 0, done.stderr


def check_team(client: Client, ground: Ground, *, has_logs: bool, is_converted: bool) -> None:
    check_credentials(client)
    project = write_project(ground)
    assert client.version_origin("lab_train", 1).source == "lab"
    if is_converted:  # Before 0.8, this project has sent only the files that it named.
        (private := project / "notes.txt").write_text("")
        with pytest.raises(Refused, match=r"These are new:\n  notes\.txt\n"):
            client.deploy(project)
        private.unlink()
    check_versions(client.deploy(project).items, ["lab_train"], is_converted=is_converted)
    with pytest.raises(Refused, match="belongs to the source lab"):
        client.deploy(project, source="other")

    waiting, approved = client.runs(tags="research", owners="anna")
    assert client.result(approved.id, "ok")["by"] == "anna"
    assert client.read_file(approved.id, "fit", "model.txt") == b"weights\n"
    assert client.metrics(approved.id, "fit")[0].metrics["loss"].last == 0.25
    if has_logs:
        assert [each.value for each in client.curves(approved.id, "fit")["loss"]] == [0.5, 0.25]
    client.approve(waiting.id, "ok", {"limit": 9})
    assert client.wait(waiting.id, 60).state == "SUCCEEDED"
    assert client.result(waiting.id, "release") == {"limit": "9"}

    (job,) = [run for run in client.runs() if run.workflow.endswith("churn")]
    assert client.result(job.id, "job") == {"rows": "7"}


def check_credentials(client: Client) -> None:
    def kept(name: str) -> str:
        return client.kv.get(f"/team/{name}").value.decode()

    def bearer(name: str) -> dict[str, str]:
        return {"Authorization": f"Bearer {kept(name)}"}

    def check_accepted(name: str, response: httpx.Response) -> None:
        """Credentials expire while the folder lies in the repository."""
        left = datetime.fromisoformat(kept(f"{name}/expires")) - datetime.now(UTC)
        assert response.is_success or (left < timedelta() and response.is_client_error)

    assert [(g.role, g.pattern) for g in client.users.show("ben").grants] == [("author", "lab_*")]
    assert client.users.show("cleo").disabled
    assert log_in(client, user="anna", password=PASSWORD).is_success
    runs = f"{server_of(client)}/api/v1/runs"
    check_accepted("token", httpx.get(runs, headers=bearer("token"), timeout=60))
    assert httpx.get(runs, headers=bearer("revoked"), timeout=60).status_code == 401
    check_accepted("invitation", log_in(client, invitation=kept("invitation"), password=PASSWORD))
    hook = client.hook_url("ping")
    assert httpx.post(hook, json={}, headers=bearer("hook"), timeout=60).is_success
