"""Tags and owners over the HTTP API."""

from tests.integration.api_node import play, problem_of

API = "/api/v1"
TASKS = [{"name": "a", "action": {"type": "shell", "command": "true"}}]


def test_lists_and_rules_select_by_tags_and_owners(tmp_path):
    async def scenario(node):
        api = node.client
        for name, labels in {"a": {"tags": ["y", "x", "x"]}, "b": {"owners": ["data"]}}.items():
            definition = {"name": name, "tasks": TASKS, **labels}
            (await api.post(f"{API}/workflows", json={"definition": definition})).raise_for_status()
            (await api.post(f"{API}/runs", json={"workflow": name})).raise_for_status()

        (found,) = (await api.get(f"{API}/workflows?tag=x&tag=y")).json()["items"]
        assert (found["name"], found["definition"]["tags"]) == ("a", ["x", "y"])
        (run,) = (await api.get(f"{API}/runs?owner=data")).json()["items"]
        assert run["workflow"] == "b"
        summaries = (await api.get(f"{API}/overview")).json()["workflows"]
        assert [each["owners"] for each in summaries] == [[], ["data"]]

        body = {"on": ["failed"], "run": "a", "owners": ["data"]}
        rule = (await api.post(f"{API}/alerts/rules", json=body)).json()
        assert (rule["tags"], rule["owners"]) == ([], ["data"])

        comma = {"definition": {"name": "c", "tasks": TASKS, "tags": ["x, y"]}}
        for refused in (
            await api.get(f"{API}/runs?tag="),
            await api.post(f"{API}/workflows", json=comma),
            await api.post(f"{API}/alerts/rules", json=body | {"tags": ["x,y"]}),
            await api.post(f"{API}/alerts/rules", json=body | {"on": ["worker"]}),
        ):
            problem_of(refused, 422, "invalid-input")

    play(tmp_path, scenario)
