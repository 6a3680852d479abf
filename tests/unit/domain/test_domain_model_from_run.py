"""Which kept files of a task become a version of a model."""

import pytest

from grampus.domain.model_from_run import choose_files
from grampus.errors import NotFound, Refused

KEPT = ["model/a.bin", "model/sub/b", "model2/c", "best.onnx"]


@pytest.mark.parametrize(
    ("path", "chosen"),
    [
        ("./model/", {"a.bin": "model/a.bin", "sub/b": "model/sub/b"}),
        ("best.onnx", {"": "best.onnx"}),
        (".", {name: name for name in KEPT}),
    ],
)
def test_a_folder_a_file_or_everything(path, chosen):
    assert choose_files(path, KEPT, [], "job") == chosen


@pytest.mark.parametrize("path", ["mode", "../model", "/model"])
def test_an_unknown_path_names_what_was_kept(path):
    with pytest.raises(NotFound, match=r"It has kept best\.onnx, model/, model2/$"):
        choose_files(path, KEPT, [], "job")
    with pytest.raises(NotFound, match=r"only when it ends.*`files` option"):
        choose_files(path, [], [], "job")


@pytest.mark.parametrize("names", ["model/big", "x, model/big and 3 more", "model and 1 more"])
def test_a_model_that_lacks_files_is_refused(names):
    with pytest.raises(Refused, match="didn't keep all of model"):
        choose_files("model", KEPT, [f"{names}: too large"], "job")
    assert choose_files("model2", KEPT, [f"{names}: too large"], "job")


@pytest.mark.parametrize("name", ["model/../../x", "model//etc", "model/..\\x"])
def test_no_name_leads_out_of_the_folder(name):
    with pytest.raises(Refused, match="name"):
        choose_files("model", [name], [], "job")
