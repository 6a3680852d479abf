"""The params and values that tables of metrics and of elements show."""

from grampus.api.responses import respond
from grampus.api.routes.runs.elements import _answer
from grampus.domain.run import TaskState
from grampus.ledger.runs.views import ElementView
from tests.integration.api_node import play
from tests.integration.api_team import add_user, one_task, upgrade


def test_the_table_of_metrics_hides_passwords_in_params(tmp_path):
    async def scenario(node):
        root, viewer = await upgrade(node), await add_user(node, "eye", "viewer", "*")
        params = [{"name": "db", "type": "str", "default": ""}]
        await root.apply(one_task("w", {"type": "shell", "command": "true"}) | {"params": params})
        body = {"workflow": "w", "params": {"db": "postgres://app:hunter2@db/shop"}}
        run = (await root.send("POST", "/runs", body)).json()["id"]
        page = await viewer.get(f"/runs/{run}/metrics")
        assert page["params"] == {"db": "postgres://app:***@db/shop"}

    play(tmp_path, scenario)


def test_a_deeply_nested_value_of_an_element_is_left_out():
    view = ElementView(
        name="a.0", number=0, state=TaskState.SUCCEEDED, reason="", started=None, ended=None,
        attempt=1, sub_run="",
    )  # fmt: skip
    for depth in (2, 199, 300, 1_000):
        value = b"[" * depth + b"]" * depth
        assert respond(_answer(view, value, value)).body.count(value) == (2 if depth < 200 else 0)
