"""A work process previews and sends the files of a dataset, for those who may download it."""

import io

import pytest

from tests.integration.api_node import play, shell
from tests.integration.api_team import add_user, upgrade

pytestmark = pytest.mark.serving


def test_parquet_and_ranges(tmp_path, monkeypatch):
    import pyarrow.parquet

    table = pyarrow.table({"id": range(50_000), "tags": [["a"]] * 50_000})
    pyarrow.parquet.write_table(table, file := io.BytesIO())
    data = file.getvalue()
    monkeypatch.delattr(pyarrow.parquet, "ParquetFile")  # The server itself mustn't parse it.

    async def scenario(node):
        root = await upgrade(node)
        anna = await add_user(node, "anna", "author", "etl_*")
        await root.put_dataset("hr_pay", data)
        first, latest = "/datasets/hr_pay/versions/1", "/datasets/hr_pay/versions/latest"
        found = await root.do("GET", f"{first}/preview?path=rows")
        assert (found["shape"], found["rows"][19]) == ([50_000, 2], ["19", "['a']"])
        assert (await root.send("GET", f"{first}/content?path=rows")).content == data
        part = await root.send("GET", f"{first}/content?path=rows&offset=65530&length=9")
        assert part.content == data[65530:65539]
        assert "has no file" in (await root.send("GET", f"{first}/content?path=x")).text
        for route in ("preview?path=rows", "content?path=rows", "changes?since=1"):
            assert (await anna.send("GET", f"{first}/{route}")).status_code == 404

        await root.put_dataset("hr_pay", data + bytes(8 << 20))
        assert "as Parquet" in (await root.send("GET", f"{latest}/preview?path=rows")).text
        assert "too large" in (await root.send("GET", f"{latest}/content?path=rows")).text

        for name, dataset in (("etl_a", "etl_x@latest"), ("etl_b", "etl_xy"), ("hr_a", "etl_x")):
            definition = shell(name)
            definition["tasks"][0]["reads"] = {dataset: "data"}
            await root.do("POST", "/workflows", {"definition": definition})
        users = await anna.do("GET", "/datasets/etl_x/workflows")
        assert [(each["workflow"], each["writes"]) for each in users["items"]] == [("etl_a", False)]

    play(tmp_path, scenario)
