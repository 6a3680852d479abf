"""Models from Hugging Face: folders as its libraries save them, and downloads from a mock hub."""

import hashlib
import json
import threading
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from urllib.parse import unquote

import pytest
from huggingface_hub import constants
from msgspec.structs import replace

from grampus.domain.huggingface import with_audio_library
from grampus.domain.model import Manifest, ModelFormat
from grampus.domain.model_obstacles import find_obstacle
from grampus.domain.model_warning import find_warning
from grampus.errors import InvalidInput, Refused, ServerUnreachable
from grampus.sdk import task_models
from grampus.sdk.models.hub import library
from grampus.sdk.models.hub.download import download_model
from grampus.sdk.models.prepare import LibraryOptions, prepare
from grampus.sdk.models.registry import Models
from grampus.sdk.models.upload import hash_files
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.huggingface import adapters
from grampus.tasks.models.loaders.huggingface.opening import read_description
from grampus.tasks.models.opening import open_model
from tests.support.samples.onnx_models import linear_onnx

COMMIT = "ab" * 20
WEIGHTS = bytes(range(256)) * 400
CONFIG = json.dumps({"architectures": ["BertForSequenceClassification"]}).encode()
BERT = {"config.json": CONFIG, "model.safetensors": WEIGHTS, "vocab.txt": b"a\nb\n"}
ADAPTER = {"adapter_config.json": b'{"r": 8}', "adapter_model.safetensors": b"w"}


def save(folder, files):
    for path, content in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(
            content if type(content) is bytes else json.dumps(content).encode()
        )
    return folder


def stored(model):
    return {each.path for each in model.files} - {model.entry}


def described(model):
    return json.loads(next(each.source for each in model.files if each.path == model.entry))


def obstacle_of(model):
    return find_obstacle(hash_files(model, lambda progress: None)[0])


def test_one_copy_of_the_weights_is_kept_for_each_module(tmp_path):
    others = (
        "pytorch_model.bin tf_model.h5 model.fp16.safetensors onnx/config.json training_args.bin"
    )
    others = [*others.split(), "checkpoint-50/model.safetensors"]
    kept = BERT | {"2_Dense/pytorch_model.bin": b"w", "modules.json": []}
    model = prepare(save(tmp_path, kept | dict.fromkeys(others, b"x")))
    assert (stored(model), described(model)) == (set(kept), {"task": "embeddings"})
    assert "left out other weights and checkpoints: checkpoint-50" in model.notes[0]
    assert "sentence-transformers>=5" in model.requires
    assert [(each.name, each.datatype) for each in model.signature.inputs] == [("text", "BYTES")]


@pytest.mark.parametrize(
    ("architecture", "options", "task"),
    [
        ("LlamaForCausalLM", LibraryOptions(), "text-generation"),
        ("WhisperForConditionalGeneration", LibraryOptions(), "automatic-speech-recognition"),
        ("BertModel", LibraryOptions(), ""),
        ("BertModel", LibraryOptions(task="embeddings"), "embeddings"),
        ("BertForSequenceClassification", LibraryOptions(hub_task="text-ranking"), "text-ranking"),
        ("BertForQuestionAnswering", LibraryOptions(), "question-answering"),
        ("LlamaForCausalLM", LibraryOptions(hub_task="question-answering"), "text-generation"),
        ("LlamaForCausalLM", LibraryOptions(hub_task="text-to-speech"), ""),
        ("VitsModel", LibraryOptions(hub_task="text-to-speech"), "text-to-audio"),
        (
            "BartForSequenceClassification",
            LibraryOptions(hub_task="zero-shot-classification"),
            "zero-shot-classification",
        ),
    ],
)
def test_the_task_of_a_model(tmp_path, architecture, options, task):
    config = {"architectures": [architecture], "limit": float("inf")}
    model = prepare(save(tmp_path, BERT | {"config.json": config}), library=options)
    assert described(model) == {"task": task}
    assert any("--task" in each for each in model.notes) == (not task)
    assert ("--task" in obstacle_of(model)) == (not task)


@pytest.mark.parametrize(
    ("kind", "task"), [("CrossEncoder", "text-ranking"), ("SparseEncoder", "")]
)
def test_other_models_of_sentence_transformers_are_not_taken_for_classifiers(tmp_path, kind, task):
    files = {"config_sentence_transformers.json": {"model_type": kind}, "modules.json": []}
    assert described(prepare(save(tmp_path, BERT | files))) == {"task": task}


SEES = {"preprocessor_config.json": {"image_mean": []}}


@pytest.mark.parametrize(
    ("name", "setting", "files", "task"),
    [
        ("T5ForConditionalGeneration", "is_encoder_decoder", {}, "text2text-generation"),
        (
            "SForConditionalGeneration",
            "is_encoder_decoder",
            {"processor_config.json": {"a": 1}},
            "",
        ),
        ("LayoutLMForQuestionAnswering", "max_2d_position_embeddings", {}, ""),
        ("ViltForQuestionAnswering", "", SEES, ""),
        ("Dinov2Model", "", SEES, "image-feature-extraction"),
        ("VisionEncoderDecoderModel", "", SEES, ""),
        (
            "LForConditionalGeneration",
            "",
            SEES | {"chat_template.jinja": b""},
            "image-text-to-text",
        ),
    ],
)
def test_a_class_with_several_uses_gets_its_task_from_the_other_files(
    tmp_path, name, setting, files, task
):
    config = {"config.json": {"architectures": [name], setting: True}}
    assert described(prepare(save(tmp_path, BERT | config | files))) == {"task": task}


def test_a_manifest_says_what_cannot_be_served(tmp_path):
    cases = {
        "--base-model": ADAPTER,
        "add `shell`": {"a.txt": b"a"},
        "no tokenizer": {"config.json": CONFIG, "model.safetensors": WEIGHTS},
        "no processor": BERT | {"config.json": {"architectures": ["Wav2Vec2ForCTC"]}},
        "DoRA": BERT | ADAPTER | {"adapter_config.json": {"use_dora": True}},
        "activated LoRA": BERT
        | ADAPTER
        | {"adapter_config.json": {"alora_invocation_tokens": [4]}},
        "while peft": BERT | weights_named("query.base_layer.weight"),
    }
    for number, (cause, files) in enumerate(cases.items()):
        assert cause in obstacle_of(prepare(save(tmp_path / str(number), files)))
    assert obstacle_of(prepare(save(tmp_path / "good", BERT | ADAPTER))) == ""


def test_an_adapter_is_joined_with_its_base_and_keeps_its_own_tokenizer(hub, tmp_path, monkeypatch):
    monkeypatch.setattr(Models, "add_prepared", lambda self, name, prepared, **_: prepared)
    config = {"base_model_name_or_path": "o/r", "task_type": "TOKEN_CLS"}
    lora = save(tmp_path / "lora", ADAPTER | {"adapter_config.json": config, "vocab.txt": b"c"})
    hub.files["tokenizer.json"] = b"{}"
    assert prepare(lora).notes[0].endswith("--base-model hf://o/r")
    model = Models(None).add("m", lora, base_model="hf://models/o/r")
    assert (stored(model), described(model)) == (
        {*BERT, *ADAPTER},
        {"task": "token-classification"},
    )
    assert [each.size for each in model.files if each.path == "vocab.txt"] == [1]
    with pytest.raises(InvalidInput, match=r"trained on o/r.*to \".*/other\""):
        Models(None).add("m", lora, base_model=save(tmp_path / "other", BERT))
    for copy in ("R", "models--o--r/snapshots/0a1b"):
        Models(None).add("m", lora, base_model=save(tmp_path / copy, BERT))
    monkeypatch.chdir(tmp_path / "R")
    Models(None).add("m", lora, base_model=".")
    whole = save(tmp_path / "whole", BERT | ADAPTER)
    for source, cause in [(whole, "only for an adapter"), (lora, "without an adapter of its own")]:
        with pytest.raises(InvalidInput, match=cause):
            prepare(source, base_model=whole)


@pytest.mark.parametrize(
    ("name", "revision", "base", "outcome"),
    [
        ("O/r", None, "hf://o/r", "same"),
        ("other/r", None, "hf://o/r", "refused"),
        ("other/r", None, f"models--o--r/snapshots/{COMMIT}", "refused"),
        ("o/r", None, f"models--o--r/snapshots/{COMMIT}", "same"),
        ("o/r", "v1", "hf://o/r", "refused"),
        ("o/r", "v1", "hf://o/r@v1", "same"),
        ("o/r", "v1", f"hf://o/r@{COMMIT}", "unknown"),
        ("o/r", COMMIT[:8], "hf://o/r", "same"),
        (f"/gone/models--o--r/snapshots/{'c' * 40}", None, "hf://o/r", "refused"),
        ("one/best", None, "two/best", "refused"),
        ("one/best", None, "one/best", "same"),
        ("two/best", None, "hf://o/r", "same"),
        ("/gone/best", None, "two/best", "unknown"),
        ("r", None, "hf://o/r", "unknown"),
        ("", None, "two/best", "unknown"),
    ],
)
def test_an_adapter_never_gets_another_base_silently(
    hub, tmp_path, monkeypatch, name, revision, base, outcome
):
    monkeypatch.setattr(Models, "add_prepared", lambda self, name, prepared, **_: prepared)
    monkeypatch.chdir(tmp_path)
    for folder in ("two/best", f"models--o--r/snapshots/{COMMIT}"):
        save(tmp_path / folder, BERT)
    save(tmp_path / "one/best", BERT | {"model.safetensors": WEIGHTS[::-1]})
    config = {"base_model_name_or_path": name, "revision": revision}
    lora = save(tmp_path / "lora", ADAPTER | {"adapter_config.json": config})
    if outcome == "refused":
        with pytest.raises(InvalidInput, match="was trained on"):
            Models(None).add("m", lora, base_model=base)
    else:
        notes = Models(None).add("m", lora, base_model=base).notes
        assert ("can't check" in notes[-1]) == (outcome == "unknown")


def test_a_task_can_add_a_model_as_a_client_can(monkeypatch):
    from grampus import models
    from grampus.models import add

    assert (models.add, models.__all__) == (add, task_models.__all__)
    monkeypatch.setattr(task_models, "_registry", lambda: nullcontext(Models(None)))
    options = {name: name for name in Models.add.__kwdefaults__ if name != "on_progress"}
    del options["from_run"]
    monkeypatch.setattr(Models, "add", lambda *_, **given: given == options)
    assert add("m", ".", **options) == "True"


@pytest.mark.parametrize(("files", "takes"), [({}, "text"), (SEES, "image")])
def test_any_other_pipeline_takes_what_the_models_files_suggest(tmp_path, files, takes):
    model = prepare(save(tmp_path, BERT | files), library=LibraryOptions("mask-generation"))
    assert described(model) == {"task": "mask-generation", "takes": takes}
    assert ([each.name for each in model.signature.inputs], obstacle_of(model)) == ([takes], "")
    assert ("pillow" in model.requires, "torch" in model.requires) == (bool(files), True)


def test_the_hubs_client_handles_tokens_rate_limits_and_large_files(hub, monkeypatch):
    monkeypatch.setattr(library, "MAX_HTTP_BYTES", len(WEIGHTS) - 1)
    monkeypatch.setenv("HF_TOKEN", "right")
    hub.is_gated, hub.limited = True, 1
    assert stored(fetch()[1]) == set(BERT)
    assert [path for path, agent in hub.agents.items() if "hf_hub" in agent] == [
        "model.safetensors"
    ]


def test_a_folder_with_one_onnx_file_stays_an_onnx_model(tmp_path):
    save(tmp_path, BERT | {"model.onnx": linear_onnx([[1]], [0])})
    model = prepare(tmp_path)
    assert (model.format, "--task" in model.notes[0]) == ("onnx", True)
    chosen = prepare(tmp_path, library=LibraryOptions(task="text-classification"))
    assert stored(chosen) == set(BERT)


def test_a_models_code_is_stored_only_if_it_is_trusted(tmp_path):
    config = {"auto_map": {"AutoModel": "modeling.Own"}}
    save(tmp_path, BERT | {"config.json": config, "modeling.py": b"1 / 0"})
    plain, trusted = (
        prepare(tmp_path, library=LibraryOptions(None, "", each)) for each in (False, True)
    )
    assert ["modeling.py" in stored(each) for each in (plain, trusted)] == [False, True]
    assert "--trust-remote-code" in plain.notes[0]
    assert ["trust_remote_code" in described(each) for each in (plain, trusted)] == [False, True]


@pytest.mark.parametrize(
    ("files", "options", "text"),
    [
        ({"modules.json": [{"type": "own.Pool"}]}, {}, "--trust-remote-code"),
        (
            {"config.json": {"auto_map": {"AutoModel": "o/r--modeling.Own"}}},
            {"trust_remote_code": True},
            "loads code from o/r",
        ),
        (
            {"model.safetensors.index.json": {"weight_map": {"a": "model-2-of-2.safetensors"}}},
            {},
            "weights that are missing",
        ),
        ({"adapter_config.json": {}}, {}, "adapter_model.safetensors is missing"),
        ({"config.json": b"{"}, {}, "cannot be read as JSON"),
        ({}, {"task": "summarization"}, "text2text-generation"),
        ({"processor_config.json": {"sampling_rate": 1}}, {"task": "other"}, "is not a task"),
        ({}, {"task": "text-clasification"}, "text-classification"),
    ],
)
def test_what_would_fail_on_a_worker_is_refused(tmp_path, files, options, text):
    with pytest.raises(InvalidInput, match=text):
        prepare(save(tmp_path, BERT | files), library=LibraryOptions(**options))


def test_a_snapshot_in_the_cache_is_read_through_its_links_and_no_others(tmp_path):
    snapshot = tmp_path / "models--o--r" / "snapshots" / COMMIT
    snapshot.mkdir(parents=True)
    save(tmp_path / "models--o--r" / "blobs", BERT)
    for name in BERT:
        (snapshot / name).symlink_to(f"../../blobs/{name}")
    assert stored(prepare(snapshot)) == set(BERT)
    (snapshot / "model.onnx").symlink_to("../../blobs/vocab.txt")
    assert prepare(snapshot).format == "huggingface"
    (snapshot / "other").symlink_to(save(tmp_path / "blobs", BERT) / "vocab.txt")
    with pytest.raises(InvalidInput, match="other: is a link"):
        prepare(snapshot)


class Hub(BaseHTTPRequestHandler):
    def do_GET(self):
        hub, token = self.server, self.headers.get("Authorization")
        if hub.limited:
            hub.limited -= 1
            return self.send(429, b"")
        if self.path.startswith("/api/models/o/r/revision/"):
            siblings = [
                {
                    "rfilename": path,
                    "size": len(data),
                    "lfs": {"sha256": hashlib.sha256(data).hexdigest()},
                }
                for path, data in hub.files.items()
            ]
            return self.send(200, json.dumps({"sha": COMMIT, "siblings": siblings}).encode())
        if not self.path.startswith(f"/o/r/resolve/{COMMIT}/"):
            return self.send(401, b"")
        if hub.is_gated and token != "Bearer right":
            return self.send(403 if token else 401, b"", {"X-Error-Code": "GatedRepo"})
        path = unquote(self.path.split("/", 5)[5])
        begin = int(self.headers.get("Range", "bytes=0-")[6:-1])
        hub.asked.append((path, begin))
        begin = begin if hub.has_ranges else 0
        data = hub.damaged.get(path, hub.files[path])
        hub.agents[path] = self.headers["User-Agent"]
        headers = {"X-Repo-Commit": COMMIT, "ETag": hashlib.sha256(data).hexdigest()}
        self.send(206 if begin else 200, data[begin:], headers, max(hub.breaks_at - begin, 0))

    do_HEAD = do_GET

    def send(self, status, body, headers=(), sent=None):
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body[:sent] if self.command == "GET" else b"")

    def log_message(self, *_):
        pass


@pytest.fixture
def hub(tmp_path, monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Hub) as server:
        server.files, server.asked, server.damaged = dict(BERT), [], {}
        server.is_gated, server.breaks_at, server.has_ranges = False, 1 << 30, True
        server.limited, server.agents = 0, {}
        # The library reads its variables when it is imported.
        monkeypatch.setattr(constants, "HF_TOKEN_PATH", str(tmp_path / "huggingface/token"))
        monkeypatch.setattr(constants, "HF_HUB_DISABLE_TELEMETRY", True)
        url = f"http://127.0.0.1:{server.server_port}"
        template = constants.HUGGINGFACE_CO_URL_TEMPLATE.replace(constants.ENDPOINT, url)
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "ENDPOINT", url)
        monkeypatch.setenv("HF_ENDPOINT", url)
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        for name in ("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN"):
            monkeypatch.delenv(name, raising=False)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def fetch(source="hf://o/r"):
    """Returns the address, the model and the last progress."""
    progress = []
    with download_model(source, progress.append) as found:
        return str(found.address), prepare(found.path), progress[-1]


def test_a_download_pins_the_commit_skips_other_weights_and_resumes(hub, tmp_path):
    hub.files |= {"pytorch_model.bin": b"x", ".gitattributes": b"x", "../outside": b"x"}
    hub.breaks_at = 70_000
    with pytest.raises(ServerUnreachable, match="run the same command again"):
        fetch()
    hub.breaks_at, hub.asked = 1 << 30, []
    address, model, progress = fetch()
    assert (address, stored(model)) == (f"hf://o/r@{COMMIT}", set(BERT))
    assert hub.asked == [("model.safetensors", 70_000), ("vocab.txt", 0)]
    assert progress.done == progress.total == sum(map(len, BERT.values()))
    assert not list((tmp_path / "grampus" / "hub").iterdir())


def test_a_mirror_that_cannot_resume_sends_the_whole_file_again(hub):
    hub.breaks_at, hub.has_ranges = 70_000, False
    with pytest.raises(ServerUnreachable):
        fetch()
    hub.breaks_at = 1 << 30
    assert stored(fetch()[1]) == set(BERT)


def test_two_commands_never_share_a_download(hub):
    with download_model("hf://o/r", lambda progress: None) as first:
        with pytest.raises(Refused, match="another command is adding"):
            fetch()
        assert stored(prepare(first.path)) == set(BERT)
    assert fetch()[1].format == "huggingface"


def test_no_file_is_written_outside_the_folder_on_any_system(hub):
    hub.files |= dict.fromkeys(["a\\..\\..\\x", "C:/x", "/x"], b"x")
    assert stored(fetch()[1]) == set(BERT)


def test_a_damaged_file_is_downloaded_again(hub):
    hub.damaged = {"model.safetensors": WEIGHTS[::-1]}
    with pytest.raises(Refused, match="arrived damaged"):
        fetch()
    hub.damaged = {}
    assert fetch()[1].format == "huggingface"


def test_a_gated_model_asks_for_a_token(hub, tmp_path, monkeypatch):
    hub.is_gated = True
    with pytest.raises(InvalidInput, match=r"is gated: accept its terms .* HF_TOKEN"):
        fetch()
    save(tmp_path, {"huggingface/token": b"wrong\n"})
    with pytest.raises(InvalidInput, match="your token has no access"):
        fetch()
    monkeypatch.setenv("HF_TOKEN", "rig\nht")
    assert fetch()[1].format == "huggingface"


def test_no_token_is_sent_if_the_user_has_opted_out(hub, monkeypatch):
    hub.is_gated = True
    monkeypatch.setenv("HF_TOKEN", "right")
    monkeypatch.setenv("HF_HUB_DISABLE_IMPLICIT_TOKEN", "1")
    # The library reads the variable when it is imported.
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_DISABLE_IMPLICIT_TOKEN", True)
    with pytest.raises(InvalidInput, match=r"accept its terms .* unset HF_HUB_DISABLE_IMPLICIT"):
        fetch()


def test_reading_the_token_sends_no_request(hub, tmp_path, monkeypatch):
    monkeypatch.setenv("HF_TOKEN", "right")
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_DISABLE_TELEMETRY", False)
    cache = "huggingface_hub.constants.AGENT_HARNESSES_PATH"
    monkeypatch.setattr(cache, str(tmp_path / "missing"), raising=False)
    hub.limited = 1  # Any request uses this up.
    assert (library.get_token(), hub.limited) == ("right", 1)


def test_one_variant_of_a_model_for_llama_cpp_is_chosen_with_all_its_shards(hub):
    shards = ["q8/m-00001-of-00002.gguf", "q8/m-00002-of-00002.gguf"]
    hub.files = dict.fromkeys(["README.md", "m-q4.gguf", *shards], b"x")
    with pytest.raises(InvalidInput, match=r"name one, such as hf://o/r@\w+/m-q4\.gguf"):
        fetch()
    _, single, _ = fetch("hf://o/r/m-q4.gguf")
    assert (single.format, single.entry, stored(single)) == ("files", "m-q4.gguf", set())
    _, split, _ = fetch(f"hf://o/r@main/{shards[0]}")
    assert (split.entry, stored(split)) == ("m-00001-of-00002.gguf", {"m-00002-of-00002.gguf"})


@pytest.mark.parametrize(
    ("source", "text"),
    [
        ("hf://gpt2", "hf://OWNER/REPO"),
        ("hf://o/other", "doesn't exist, or needs a token"),
        ("hf://o/r/../x", "no such file or folder"),
    ],
)
def test_wrong_addresses(hub, source, text):
    with pytest.raises(InvalidInput, match=text):
        fetch(source)


@pytest.mark.parametrize("is_on_hub", [False, True])
def test_only_known_copies_are_left_out_and_each_is_named(hub, tmp_path, monkeypatch, is_on_hub):
    unique = (
        "sparse_linear.pt head.safetensors model.head.bin adapter.fra.bin crf/model.h5 lm/5.bin"
    )
    copies = "tf_model.h5 flax_model.msgpack rust_model.ot pytorch_model.bin optimizer.pt q4.gguf"
    hub.files |= ADAPTER | dict.fromkeys(f"{unique} {copies} onnx/a onnx/b".split(), b"x")
    monkeypatch.setattr(Models, "add_prepared", lambda self, name, prepared, **_: prepared)
    model = Models(None).add("m", "hf://o/r" if is_on_hub else save(tmp_path / "m", hub.files))
    assert stored(model) - {"grampus/source"} == {*BERT, *ADAPTER, *unique.split()}
    assert model.notes[-2].partition(": ")[2].split(", ") == sorted([*copies.split(), "onnx/"])
    assert "peft" in model.requires


def test_an_adapter_that_will_not_be_applied_gets_a_note(tmp_path):
    named = prepare(save(tmp_path / "a", BERT | {f"fr/{n}": each for n, each in ADAPTER.items()}))
    assert ("subfolders (fr/)" in named.notes[0], "peft" in named.requires) == (True, False)
    assert "without its base model" in prepare(save(tmp_path / "b", ADAPTER)).notes[0]
    with pytest.raises(InvalidInput, match="without its base model"):
        prepare(save(tmp_path / "b", {"modules.json": [], "2_Dense/model.safetensors": b"w"}))


def test_a_model_is_never_opened_without_its_adapter(tmp_path, monkeypatch):
    monkeypatch.setattr(adapters, "find_spec", lambda name: None)
    model = prepare(save(tmp_path / "files", BERT | ADAPTER))
    whole, _ = hash_files(model, lambda progress: None)
    released = replace(whole, files=[f for f in whole.files if "adapter_model" not in f.path])
    assert (find_warning(whole), "only the base model" in find_warning(released)) == ("", True)
    for manifest, cause in [(whole, "package 'peft'"), (released, "Add it again")]:
        save(
            tmp_path,
            {"manifest.json": manifest.content(), f"files/{model.entry}": described(model)},
        )
        with pytest.raises(TaskFailure, match=cause):
            open_model(tmp_path)


def test_the_base_of_an_adapter_is_the_model_that_was_stored_with_it(tmp_path):
    manifest, _ = hash_files(prepare(save(tmp_path, BERT | ADAPTER)), lambda progress: None)
    with adapters.with_own_base(SimpleNamespace(files=tmp_path, manifest=manifest)) as folder:
        config = json.loads((folder / "adapter_config.json").read_bytes())
        assert config == {"r": 8, "base_model_name_or_path": str(tmp_path)}
        assert (folder / "model.safetensors").read_bytes() == WEIGHTS
    assert (tmp_path / "adapter_config.json").read_bytes() == ADAPTER["adapter_config.json"]


@pytest.mark.parametrize(
    ("kind", "requires", "added"),
    [
        ("huggingface", ("soundfile==0.13", "torch"), ("av>=14",)),
        ("huggingface", ("av==15", "soundfile"), ()),
        ("huggingface", ("soundfile==0.13 --hash=sha256:ab",), ()),
        ("huggingface", (), ()),
        ("callable", ("soundfile",), ()),
    ],
)
def test_an_audio_model_of_an_earlier_release_gets_the_decoder(kind, requires, added):
    manifest = Manifest(ModelFormat(kind), (), "", requires=requires)
    assert with_audio_library(manifest) == requires + added


def test_a_module_of_sentence_transformers_can_have_an_adapter(tmp_path):
    module = {f"0_Transformer/{name}": each for name, each in (BERT | ADAPTER).items()}
    model = prepare(save(tmp_path, module | {"modules.json": []}))
    assert "peft" in model.requires
    (note,) = model.notes
    assert note.endswith("into them, add a folder without 0_Transformer/adapter_config.json")


@pytest.mark.parametrize(
    ("base", "kind", "task"),
    [
        ("BertForMaskedLM", "SEQ_CLS", "text-classification"),
        ("LlamaForCausalLM", "SEQ_CLS", "text-classification"),
        ("BertModel", "TOKEN_CLS", "token-classification"),
        ("BertForMaskedLM", None, "fill-mask"),
        ("ViTForImageClassification", "SEQ_CLS", "image-classification"),
    ],
)
def test_an_adapter_with_a_classifier_decides_the_task(tmp_path, base, kind, task):
    configs = {"config.json": {"architectures": [base]}, "adapter_config.json": {"task_type": kind}}
    assert described(prepare(save(tmp_path, BERT | ADAPTER | configs))) == {"task": task}


def weights_named(name):
    header = json.dumps({name: {}}).encode()
    return {"model.safetensors": len(header).to_bytes(8, "little") + header}


def test_weights_that_transformers_would_skip_are_refused(tmp_path, monkeypatch):
    def check(files, **options):
        model = prepare(save(tmp_path, BERT | files), library=LibraryOptions(**options))
        save(tmp_path, {model.entry: described(model)})
        manifest, _ = hash_files(model, lambda progress: None)
        read_description(
            SimpleNamespace(files=tmp_path, manifest=manifest, entry=tmp_path / model.entry)
        )

    monkeypatch.setattr(adapters, "find_spec", lambda name: name)
    with pytest.raises(TaskFailure, match="saved while peft"):
        check(weights_named("query.base_layer.weight"))
    check(weights_named("query.base_layer.weight"), trust_remote_code=True)
    check(weights_named("timm_model.base_layer.0.weight"))
    check(ADAPTER)
    with pytest.raises(TaskFailure, match="DoRA"):
        check(ADAPTER | {"adapter_config.json": {"use_dora": True}})
