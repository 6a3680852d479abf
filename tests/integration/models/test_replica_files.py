"""Files as inputs of a model, the rows of a batch, and how many requests a replica asks for."""

import asyncio
import base64
import sys

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from grampus.domain.model import Signature, Tensor
from grampus.errors import InvalidInput
from grampus.sdk.models.prediction import JSON_LENGTH, encode_request
from grampus.sdk.models.prepare import prepare
from grampus.sdk.models.upload import hash_files
from grampus.serving.waiting import WaitingQueries
from grampus.tasks.models.loaders.huggingface.library_model import LibraryModel
from grampus.tasks.models.objects import object_array
from grampus.tasks.models.opening import open_model
from tests.support.looped import looped
from tests.support.processes.replica_ground import (
    INFER,
    THREE,
    FunctionModel,
    Gate,
    replica,
    rows,
    sums,
)
from tests.support.waiting_async import until

INVOKE = "/services/delay/invocations"
PHOTO = b"\xff\xd8\r\n--\r\n\r\n\x00 photo \r\n"
#: A file that happens to be UTF-8, and even base64.
TEXT = b"abcd"
CODE = """
class Hex:
    async def predict(self, image, times=None):
        times = [1] * len(image) if times is None else times.tolist()
        return {"y": [each.hex() * n for each, n in zip(image, times)]}
"""


@pytest.fixture
def add(tmp_path, monkeypatch):
    """Returns a function that adds the callable with these options, and opens it."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    (tmp_path / "hexes.py").write_text(CODE)
    (tmp_path / "cat.jpg").write_bytes(PHOTO)
    pq.write_table(pa.table({"image": [PHOTO], "times": [1]}), tmp_path / "rows.parquet")

    def add(example=None, **options):
        model = prepare("hexes:Hex", example=example and tmp_path / example, **options)
        for file in model.files:
            target = tmp_path / "version" / "files" / file.path
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(
                file.source if type(file.source) is bytes else file.source.read_bytes()
            )
        manifest, _ = hash_files(model, lambda progress: None)
        (tmp_path / "version" / "manifest.json").write_bytes(manifest.content())
        return open_model(tmp_path / "version")

    yield add
    sys.modules.pop("hexes", None)


class Repeater(LibraryModel):
    """Answers with the cell and the params that its library would get."""

    def _predict(self, cells, params):
        return {"predict": object_array(f"{cell!r} {params}" for cell in cells)}


def answered(response):
    assert response.status_code == 200, response.text
    found = response.json()
    return found["predictions"] if "predictions" in found else found["outputs"][0]["data"]


@pytest.mark.parametrize("declared", [{"example": "cat.jpg"}, {"types": {"image": "file"}}])
@pytest.mark.parametrize("file", [PHOTO, TEXT])
def test_a_file_arrives_as_the_same_bytes_however_it_is_sent(add, declared, file):
    text = base64.b64encode(file).decode()
    binary, length = encode_request({"image": [file]}, {})

    @looped
    async def test():
        async with replica(add(**declared)) as client:
            requests = [
                client.post(path, **how)
                for path in (INVOKE, INFER)
                for how in (
                    {"content": file},
                    {"content": file, "headers": {"Content-Type": "image/jpeg"}},
                    {"files": {"file": file}},
                )
            ]
            requests += [
                client.post(INVOKE, json={"inputs": text}),
                client.post(INVOKE, files={"image": (None, text)}),
                client.post(INVOKE, json={"inputs": [text]}),
                client.post(INVOKE, json={"instances": [{"image": f"data:a/b;base64,{text}"}]}),
                client.post(INVOKE, content=f"image\n{text}", headers={"Content-Type": "text/csv"}),
                client.post(INFER, json=rows(text, datatype="BYTES", name="image")),
            ]
            for request in requests:
                assert answered(await request) == [file.hex()]
            sent = await client.post(INFER, content=binary, headers={JSON_LENGTH: str(length)})
            assert file.hex().encode() in sent.content
            (image,) = (await client.get("/v2/models/delay")).json()["inputs"]
            assert image["parameters"] == {"content_type": "base64"}

    test()


def test_a_form_has_rows_and_other_inputs(add):
    @looped
    async def test():
        async with replica(add("rows.parquet")) as client:
            files = [("image", PHOTO), ("image", TEXT)]
            got = await client.post(INVOKE, files=files, data={"times": "2"})
            assert answered(got) == [PHOTO.hex() * 2, TEXT.hex() * 2]
            for data, text in (({"times": "x"}, "not INT64"), ({"time": "1"}, "no input 'time'")):
                got = await client.post(INVOKE, files=files, data=data)
                assert (got.status_code, text in got.text) == (400, True)

    test()


@pytest.mark.parametrize(
    ("how", "text"),
    [
        ({"json": {"inputs": ["/etc/hostname.jpg"]}}, "aren't opened"),
        ({"json": {"inputs": ["http://127.0.0.1:1/cat.jpg"]}}, "aren't opened"),
        ({"files": {"image": (None, "photos/cat.jpg")}}, "aren't opened"),
        ({"files": [("image", PHOTO), ("größe", (None, "1"))]}, "no input 'größe'"),
        (
            {
                "content": b"x",
                "headers": {"Content-Type": "multipart/form-data;boundary*=utf-8''%E2%82%AC"},
            },
            "no boundary",
        ),
        ({"json": {"inputs": [None]}}, "takes a file in each row"),
        ({"headers": {"Content-Type": "image/png"}}, "the body is empty"),
        ({"content": b"x", "headers": {"Content-Type": "multipart/form-data"}}, "no boundary"),
        (
            {
                "content": b"--b\r\n\r\nx",
                "headers": {"Content-Type": "multipart/form-data;boundary=b"},
            },
            "cut off",
        ),
    ],
)
def test_bad_files_get_400(add, how, text):
    @looped
    async def test():
        async with replica(add("cat.jpg")) as client:
            got = await client.post(INVOKE, **how)
            assert (got.status_code, text in got.text) == (400, True), got.text

    test()


@pytest.mark.parametrize("path", [INVOKE, INFER])
@looped
async def test_a_form_has_params(path):
    async with replica(Repeater("automatic-speech-recognition")) as client:
        files, data = {"file": TEXT}, {"language": "de", "return_timestamps": "true"}
        got = await client.post(path, files=files, data=data)
        assert answered(got) == ["b'abcd' {'language': 'de', 'return_timestamps': True}"]
        for data, text in (
            ({"return_timestamps": "often"}, "is invalid"),
            ({"language": ["de", "en"]}, "more than once"),
            ({"lang": "de"}, "its params are language, return_timestamps"),
        ):
            got = await client.post(path, files=files, data=data)
            assert (got.status_code, text in got.text) == (400, True), got.text


@looped
async def test_params_for_a_library_are_used_or_refused_wherever_they_stand():
    async with replica(Repeater("text-classification")) as client:
        for more in ({"params": {"top_k": 2}}, {"parameters": {"top_k": 2}}, {"top_k": 2}):
            got = await client.post(INVOKE, json={"inputs": "Fine.", **more})
            assert answered(got) == ["'Fine.' {'top_k': 2}"]
        for more, text in (
            ({"topk": 2}, "no param 'topk'"),
            ({"parameters": [2]}, "`parameters` has to be an object"),
            ({"top_k": 1, "params": {"top_k": 2}}, "more than once"),
        ):
            got = await client.post(INVOKE, json={"inputs": ["Fine."], **more})
            assert (got.status_code, text in got.text) == (400, True), got.text


def test_a_callable_without_a_signature_takes_uploads_and_keeps_its_strings(add):
    @looped
    async def test():
        model = add()
        async with replica(model) as client:
            assert answered(await client.post(INVOKE, content=PHOTO)) == [PHOTO.hex()]
        assert not model.file_inputs

    test()


def test_a_photo_is_no_example_for_several_inputs(add):
    with pytest.raises(InvalidInput, match="must have a single input"):
        add("cat.jpg", columns=["image", "times"])


@looped
async def test_a_model_without_file_inputs_says_so():
    texts = Signature((Tensor("text", "BYTES", (-1,)),))
    async with replica(FunctionModel(texts, dict)) as client:
        got = await client.post(INVOKE, content=PHOTO, headers={"Content-Type": "image/jpeg"})
        assert (got.status_code, "takes no files" in got.text) == (415, True)


@looped
async def test_no_batch_has_more_rows_than_its_limit(monkeypatch):
    gate, queued, add = Gate(), [], WaitingQueries.add
    monkeypatch.setattr(WaitingQueries, "add", lambda self, q: queued.append(add(self, q)))
    model = FunctionModel(THREE, gate.sums)
    async with replica(model, rows=4) as client:
        gate.is_open.clear()

        def ask(n):
            request = rows(*[[n, 0, row] for row in range(n)])
            return asyncio.create_task(client.post(INFER, json=request))

        asked = [ask(2)]
        await until(lambda: model.calls)
        asked += map(ask, (2, 2, 2, 9))
        await until(lambda: len(queued) >= 4)
        gate.is_open.set()
        found = [answered(each) for each in await asyncio.gather(*asked)]
    assert found == [[2, 3]] * 4 + [[*range(9, 18)]]
    assert (max(model.calls), sum(model.calls)) == (4, 17)


@looped
async def test_a_request_whose_rows_depend_on_each_other_is_not_split():
    model = FunctionModel(THREE, lambda inputs: {"sum": np.cumsum(inputs["X"][:, 0])})
    async with replica(model, rows=2) as client:
        assert (await client.post(INFER, json=rows(*[[1, 2, 3]] * 3))).status_code == 413


def users_code(function):
    model = FunctionModel(THREE, lambda inputs: {"sum": np.asarray(function(inputs["X"][:, 0]))})
    model.is_row_wise = None
    return model


WHOLE_REQUEST = {
    "count": lambda x: [len(x)] * len(x),
    "position": lambda x: range(len(x)),
    "share": lambda x: x / (1 + x.sum()),
    "top": lambda x: x == x.max(),
    "running maximum": np.maximum.accumulate,
    "total": lambda x: [x.sum()],
    "padding": lambda x: np.zeros((len(x), 1 + int(x.max()))),
    "needs neighbors": lambda x: np.gradient(x) if x.any() else x,
}


@pytest.mark.parametrize("function", WHOLE_REQUEST.values(), ids=WHOLE_REQUEST)
def test_code_that_looks_at_the_whole_request_never_answers_in_pieces(function, monkeypatch):
    monkeypatch.setattr("grampus.serving.main.QUIET_S", 0.01)
    request = rows(*[[n, 0, 0] for n in range(1, 9)])

    @looped
    async def test():
        async with replica(model := users_code(function), rows=4) as client:
            got = await client.post(INFER, json=request)
            assert (got.status_code, "raise `rows`" in got.text) == (413, True), got.text
            model.calls.clear()
            assert (await client.post(INFER, json=request)).status_code == 413
            assert answered(await client.post(INFER, json=rows(*[[1, 2, 3]] * 4)))
            assert model.calls == [4]

    test()


@pytest.mark.parametrize(
    ("function", "status", "pairs"),
    [
        (WHOLE_REQUEST["count"], 413, 1),
        (WHOLE_REQUEST["share"], 413, 1),
        (lambda x: 2 * x, 200, 8),
        (lambda x: [x.item()], 200, 1),
        (lambda x: x[:1], 200, 1),
    ],
)
def test_single_rows_are_checked_against_a_pair(function, status, pairs, monkeypatch):
    monkeypatch.setattr("grampus.serving.main.QUIET_S", 0.01)

    @looped
    async def test():
        async with replica(model := users_code(function), rows=1) as client:
            for _ in range(9):
                got = await client.post(INFER, json=rows([1, 0, 0], [1, 0, 0], [3, 0, 0]))
                assert got.status_code == status
        assert [each for each in model.calls if each > 1] == [2] * pairs

    test()


@pytest.mark.parametrize(("most", "computed"), [(2, 18), (4, 18)])
def test_row_wise_code_is_split_even_if_it_reuses_its_arrays(most, computed):
    buffer = np.zeros(most)

    def double(x):
        x *= 2
        buffer[: len(x)] = x
        return buffer[: len(x)]

    @looped
    async def test():
        async with replica(model := users_code(double), rows=most) as client:
            got = await client.post(INFER, json=rows(*[[n, 0, 0] for n in range(9)]))
        assert answered(got) == [*range(0, 18, 2)]
        assert (max(model.calls), sum(model.calls)) == (most, computed)

    test()


@pytest.mark.parametrize(
    ("signature", "options", "expected"),
    [(THREE, {"batch": 16}, 16), (THREE, {"batch": 1}, 1), (None, {}, 1), (THREE, {"rows": 6}, 3)],
    ids=["batches", "batch: 1", "no signature", "rows"],
)
def test_a_slow_model_asks_for_one_batch_at_a_time(signature, options, expected, monkeypatch):
    monkeypatch.setattr("grampus.serving.computation._AHEAD_S", 1e-9)

    @looped
    async def test():
        async with replica(FunctionModel(signature, sums), **options) as client:
            assert (await client.get("/services/delay/live")).headers["grampus-concurrency"] == "1"
            got = await client.post(INFER, json=rows([1, 2, 3], [4, 5, 6]))
            assert got.headers["grampus-concurrency"] == str(expected)

    test()


@pytest.mark.parametrize(("kind", "expected"), [("onnx", 1024), ("callable", 8)])
def test_a_quick_model_asks_for_more_requests_but_code_of_users_only_for_a_few(
    kind, expected, monkeypatch
):
    monkeypatch.setattr("grampus.serving.computation._AHEAD_S", 1e6)

    @looped
    async def test():
        async with replica(FunctionModel(THREE, sums), batch=1, kind=kind) as client:
            for _ in range(40):
                got = await client.post(INFER, json=rows([1, 2, 3]))
            assert got.headers["grampus-concurrency"] == str(expected)

    test()
