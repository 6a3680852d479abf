"""Tests which model, which secrets and which access to the API a worker gets with an attempt."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import msgspec

from grampus.auth.endpoints import endpoint_key, spark_token
from grampus.domain.large_params import set_large_aside
from grampus.domain.model import manifest_hash
from grampus.domain.workflow import (
    Action,
    Http,
    Notebook,
    Python,
    Score,
    Shell,
    Sleep,
    Task,
    Workflow,
)
from grampus.errors import SecretMissing, VaultLocked
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.notes.commands import ANY, SaveNote
from grampus.ledger.runs.commands import ApplyWorkflow2, SubmitRun, pack_definition
from grampus.protocol import Invocation, ModelFiles
from grampus.scheduler.core.decisions import SendAssign
from grampus.scheduler.workers.assignments import AssignmentBuilder
from grampus.scheduler.workers.endpoint_contexts import EndpointContexts
from grampus.sdk.http.task_addresses import SCOPED
from grampus.tasks.secret_values import SecretValues
from tests.support.worlds.vault_book import VaultBook
from tests.unit.ledger.test_ledger_models import Models, manifest


class Vault:
    """Has secrets and connections, and notes which were read."""

    def __init__(self, **items: str) -> None:
        self.items = {name.replace("__", "."): value for name, value in items.items()}
        self.locked = False

    def is_locked(self) -> bool:
        return self.locked

    def read(self, workflow: str, names: Iterable[str], *options: object) -> dict[str, str]:
        assert workflow == "s"
        if self.locked:
            raise VaultLocked("locked")
        for name in names:
            if name not in self.items:
                raise SecretMissing(name, f"there is no {name}: grampus secret put x")
        return {name: self.items[name] for name in names}


def invocations(
    book: Models, *tasks: Action | Task, vault: Vault | None = None, params=b"{}"
) -> list[Invocation]:
    """Submits a run of these tasks, and returns what workers get for them."""
    listed = [
        msgspec.structs.replace(each, name=f"t{i}")
        if isinstance(each, Task)
        else Task(f"t{i}", each)
        for i, each in enumerate(tasks)
    ]
    flow = Workflow("s", tuple(listed))
    version = book.do(ApplyWorkflow2(0, "s", 3, pack_definition(flow.content())))[0]
    book.do(SubmitRun(1, "r1", "s", version, params, "x", 0, 1))
    keys = KeyQueries(book.ledger.database)
    contexts = EndpointContexts("token", keys, lambda: "http://x:1", lambda: 0)
    builder = AssignmentBuilder(book.queries, lambda data: "", contexts, lambda: 1_000, vault)
    built = [builder.build(SendAssign(1, 1, "r1", index, 1, 7)) for index in range(len(tasks))]
    return [assign.invocation for assign in built if assign is not None]


def test_only_code_of_users_may_use_the_api() -> None:
    actions = Shell("x"), Python("a:b"), Sleep(1), Http("http://a")
    found = [made.api is not None for made in invocations(Models(), *actions)]
    assert found == [True, True, False, False]


def test_the_credential_tells_clients_whether_there_are_users() -> None:
    book = Models()
    assert invocations(book, Shell("x"))[0].api.credential.startswith("attempt.")
    assert book.do(AddPerson(1, "anna")) == "added"
    assert invocations(book, Shell("x"))[0].api.credential.startswith(SCOPED)


def test_the_token_of_a_spark_service_is_a_secret_of_the_tasks_that_use_it() -> None:
    plain, user = invocations(Models(), Shell("x"), Task("", Shell("x"), spark="lake"))
    assert plain.secrets == {}
    assert [*user.secrets.values()] == [spark_token(endpoint_key("token"), "lake")]
    assert SecretValues(user.secrets, {}).secrets() == {}


def test_a_task_gets_the_version_that_its_run_began_with() -> None:
    book = Models()
    book.add("m", "one")
    known, unknown = invocations(book, Score("m", ("in",), "out"), Score("x", ("in",), "out"))
    assert known.model == ModelFiles("m", 1, manifest_hash(manifest("one").content()))
    assert unknown.model is None


def test_a_task_gets_the_secrets_that_it_names_and_no_others() -> None:
    vault = Vault(
        secrets__a="aaaaaaaa", secrets__b="bbbbbbbb", connections__crm__url="https://crm",
        connections__crm__header="X-Key: 1", connections__plain__url="https://plain",
    )  # fmt: skip
    plain, shell, python, crm, no_header = invocations(
        Models(), Shell("x"), Task("", Shell("x"), env={"A": "{{ secrets.a }}"}),
        Task("", Python("m:f"), secrets=("b",)), Http("/x", connection="crm"),
        Http("", connection="plain"), vault=vault,
    )  # fmt: skip
    assert [plain.secrets, shell.secrets, python.secrets] == [
        {}, {"secrets.a": "aaaaaaaa"}, {"secrets.b": "bbbbbbbb"},
    ]  # fmt: skip
    assert crm.secrets == {
        "connections.crm.url": "https://crm", "connections.crm.header": "X-Key: 1",
    }  # fmt: skip
    assert no_header.secrets == {"connections.plain.url": "https://plain"}
    assert not any(each.refusal for each in (plain, shell, python, crm, no_header))


def test_a_missing_secret_is_the_reason_why_the_attempt_fails() -> None:
    task = Task("", Shell("x"), env={"A": "{{ secrets.a }}", "B": "{{ secrets.b }}"})
    (made,) = invocations(Models(), task, vault=Vault(secrets__a="aaaaaaaa"))
    assert (made.secrets, made.refusal) == ({}, "there is no secrets.b: grampus secret put x")


def test_a_secret_without_a_choice_reaches_only_earlier_workflows(tmp_path) -> None:
    task = Task("", Shell("x"), env={"A": "{{ secrets.a }}"})
    for is_earlier in (True, False):
        book = VaultBook()
        vault = book.vault(tmp_path / str(is_earlier))
        asyncio.run(vault.put_secret("a", "aaaaaaaa", by="ann"))
        if is_earlier:
            earlier = Workflow("s", (Task("a", Shell("x")),))
            book.do(ApplyWorkflow2(0, "s", 3, pack_definition(earlier.content())))
        book.do(AddPerson(1, "anna"))
        (made,) = invocations(book, task, vault=vault)
        assert made.secrets == ({"secrets.a": "aaaaaaaa"} if is_earlier else {})
        assert ("grampus secret allow a --for" in made.refusal) != is_earlier


def test_a_secret_without_a_choice_reaches_runs_of_earlier_notebooks(tmp_path) -> None:
    book = VaultBook()
    vault = book.vault(tmp_path)
    asyncio.run(vault.put_secret("a", "aaaaaaaa", by="ann"))
    book.do(SaveNote(1, "old.ipynb", "hash", 1, ANY, "", "ann"))
    book.do(AddPerson(1, "anna"))
    book.do(SaveNote(1, "new.ipynb", "hash", 1, ANY, "", "ann"))
    tasks = [Task("", Notebook(path), secrets=("a",)) for path in ("old.ipynb", "new.ipynb")]
    old, new = invocations(book, *tasks, vault=vault)
    assert (old.secrets, new.secrets) == ({"secrets.a": "aaaaaaaa"}, {})


def test_nothing_is_assigned_while_the_secrets_are_locked() -> None:
    vault = Vault(secrets__a="aaaaaaaa")
    vault.locked = True
    task = Task("", Shell("x"), env={"A": "{{ secrets.a }}"})
    (plain,) = invocations(Models(), task, Shell("y"), vault=vault)
    assert plain.task == "t1"


def test_a_description_is_no_template() -> None:
    first = Task("", Shell("true"), description="fills {{ name }} and {{ tasks.t1.output }}")
    assert [made.inputs for made in invocations(Models(), first, Shell("true"))] == [{}, {}]


def test_only_code_gets_the_large_params_that_its_task_does_not_name():
    params, _ = set_large_aside({"order": "x" * 1000}, 100)
    python, shell = invocations(Models(), Python("a:b"), Shell("x"), params=params)
    assert (len(python.inputs), python.refusal, shell.inputs) == (1, "", {})
