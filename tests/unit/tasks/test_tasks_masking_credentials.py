"""No reader sees a credential that Grampus has handed out, and other output stays as it is."""

from __future__ import annotations

import base64
import io
import json
from pathlib import Path
from unittest.mock import Mock

import pytest

from grampus.auth import endpoints, webhooks
from grampus.cluster import join_token
from grampus.domain.spark import loopback_remote
from grampus.domain.workflow import Shell, Task
from grampus.protocol import EndpointContext, ReadLog
from grampus.tasks.masking.credentials import mask_credentials_in_text
from grampus.tasks.notebook.with_secrets import with_secrets
from grampus.tasks.secret_values import SecretValues
from grampus.tasks.tracking.mlflow_runs import MlflowError
from grampus.tasks.tracking.relay.requests import Relay
from grampus.tasks.values.encoding import ExecutedNotebook
from grampus.workbench.kernels.kernel_messages import DELIMITER
from grampus.workbench.kernels.masked_messages import MaskedMessages
from grampus.worker.output.logs import AttemptLogs
from grampus.worker.staging.staged_attempt import StagedAttempt

RUN, KEY = "k3v7x2m4q7ab", endpoints.endpoint_key("token")
SECRET = endpoints.attempt_secret(KEY, RUN, 118)
CREDENTIAL = endpoints.attempt_credential(RUN, 118, SECRET, is_scoped=True)
MASKED = CREDENTIAL.replace(SECRET, "*" * len(SECRET))
SPARK = endpoints.spark_token(KEY, "spark")


@pytest.mark.parametrize(
    "text",
    [
        f"{CREDENTIAL}",
        endpoints.attempt_credential(RUN, 118, SECRET)[:-3],
        endpoints.service_token(KEY, "shop", 1),
        f"grampus_{RUN}_{'a7' * 20}",
        webhooks.make_token(KEY),
        join_token.make(join_token.PLAIN, KEY * 2).text,
        f"http://grampus:7-{KEY.hex()}",
        "Basic " + base64.b64encode(f"grampus:7-{KEY.hex()}".encode()).decode().rstrip("="),
        loopback_remote(20002, SPARK),
        f"SPARK_CONNECT_AUTHENTICATE_TOKEN={SPARK}",
        f"'GRAMPUS_SERVICE_SECRET': '{SECRET}",
        f"(b'grampus-secret', b'{SECRET}",
    ],
)
def test_each_kind_is_found_by_its_form(text: str) -> None:
    masked = mask_credentials_in_text(f"ä {text} end")
    assert masked.startswith(f"ä {text[:5]}")
    assert masked.endswith(f"{'*' * 40} end")
    assert len(masked) == len(text) + 6


@pytest.mark.parametrize("between", ["\t", "\n", '": "'])
def test_json_stays_valid(between: str) -> None:
    masked = mask_credentials_in_text(json.dumps(f"GRAMPUS_SERVICE_SECRET{between}{SECRET}"))
    assert json.loads(masked) == f"GRAMPUS_SERVICE_SECRET{between}{'*' * len(SECRET)}"


def test_names_and_hashes_stay() -> None:
    text = (
        f"task.dependencies.0.name grampus_dependencies_of_a_long_function_name {KEY.hex()}"
        f" layers.0.{'a' * 43} grampus_hook_{'a' * 30} sha256-{SECRET}"
    )
    assert mask_credentials_in_text(text) == text


@pytest.mark.parametrize("limit", [1, 7, 1000])
@pytest.mark.parametrize(("file", "slot"), [("slot3.out", 3), (f"{RUN}/t.1.out", None)])
def test_a_log_is_masked_in_pieces_of_any_size(
    tmp_path: Path, file: str, slot: int | None, limit: int
) -> None:
    encoded = base64.b64encode(SECRET.encode()).decode()
    (tmp_path / RUN).mkdir()
    (tmp_path / file).write_text(f"{CREDENTIAL}\n{SECRET} {encoded} {SECRET[:2]}, {SECRET[:-1]}")
    logs, got = AttemptLogs(tmp_path), b""
    logs.credentials_of = lambda request: (SECRET,)
    while data := logs.read(ReadLog(1, 1, RUN, "t", 1, "stdout", len(got), limit), slot).data:
        got += data
    whole, bare, in_base64, by_chance, begun = got.decode().split()
    assert (whole, bare, by_chance, begun) == (MASKED, "*" * 43, f"{SECRET[:2]},", "*" * 42)
    assert in_base64.startswith("*" * 56)


def test_a_replica_has_its_secrets_also_after_a_restart_of_its_worker() -> None:
    invocation = Mock(api=None, endpoint=EndpointContext(SECRET, "/", (), SPARK))
    started = StagedAttempt(1, invocation, "r/t.1", True)
    adopted = StagedAttempt(1, None, "r/t.1", True, endpoint_secrets=(SECRET, ""))
    assert ({*started.credentials}, adopted.credentials) == ({SECRET, SPARK}, (SECRET,))


def test_a_kernel_without_secrets_shows_no_credential() -> None:
    def message(kind: str, text: str, signature: bytes) -> list[bytes]:
        fields = {"msg_type": kind}, {}, {}, {"text": text}
        return [DELIMITER, signature, *(json.dumps(each).encode() for each in fields)]

    kept = [message("execute_input", CREDENTIAL, b"own"), message("stream", "t", b"own"), [b"?"]]
    masks = MaskedMessages(None, lambda fields: b"new")
    got = masks.mask([message("stream", CREDENTIAL, b"own"), *kept], is_published=True)
    assert got == [message("stream", MASKED, b"new"), *kept]


def test_an_executed_notebook_has_no_credential() -> None:
    executed = ExecutedNotebook(json.dumps(CREDENTIAL).encode())
    masked = with_secrets(Task("a", Shell("true")), SecretValues({}, {}), lambda: executed)
    assert json.loads(masked.content) == MASKED


def test_an_experiment_gets_no_credential() -> None:
    servers = Mock()
    relay = Relay(servers, {})
    relay.answer("POST", "/log-batch", {"params": [{"key": "env", "value": CREDENTIAL}], "n": 1})
    sent = {"params": [{"key": "env", "value": MASKED}], "n": 1}
    servers.ask.assert_called_once_with("POST", "/log-batch", sent)
    with pytest.raises(MlflowError, match="GRAMPUS_API_CREDENTIAL"):
        relay.upload("/env.txt", io.BytesIO(bytes((1 << 20) - 30) + CREDENTIAL.encode()))
    servers.upload.assert_not_called()
