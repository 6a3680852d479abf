"""What a pipeline gets for texts, images and audio. The files and their decoders are real, and
the pipelines are stand-ins: `tests/acceptance/models/test_huggingface.py` has the real ones."""

import base64
import io
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest

from grampus.domain.huggingface import TASKS, HuggingFaceModel
from grampus.sdk.models.loaded import LoadedModel
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.loaders.huggingface import opening
from grampus.tasks.models.loaders.huggingface.cells import IMAGE_FORMATS, read_image
from grampus.tasks.models.loaders.huggingface.opening import open_pipeline
from grampus.tasks.models.loaders.huggingface.params import PARAMS
from grampus.tasks.scoring.columns import match_columns
from grampus.tasks.wrong_input import WrongInput
from tests.support.looped import looped
from tests.support.processes.replica_ground import replica

av = pytest.importorskip("av")
Image = pytest.importorskip("PIL.Image")
audio = pytest.importorskip("grampus.tasks.models.loaders.huggingface.audio")
read_audio = audio.read_audio
pytestmark = pytest.mark.serving
INVOKE = "/services/delay/invocations"
RATE = 16_000


class Words:
    """A tokenizer whose tokens are words, and that records no limit."""

    model_max_length = 10**30

    def __call__(self, texts, text_pair=None, **_):
        pairs = zip(texts, text_pair or [""] * len(texts), strict=True)
        return {"input_ids": [" ".join(pair).split() for pair in pairs]}


class Window:
    """A feature extractor that keeps the first samples."""

    sampling_rate, model_input_names = 1000, ("values",)

    def __init__(self, samples):
        self.n_samples = samples

    def __call__(self, samples, **_):
        return {"values": samples[: self.n_samples]}


class Echo:
    """A pipeline that answers with what it gets. Its model takes 20 tokens, in RoBERTa's way."""

    device = SimpleNamespace(type="cpu")
    type, model_type = "seq2seq_whisper", "whisper"

    def __init__(self, window):
        self.tokenizer, self.feature_extractor = Words(), Window(window)
        config = SimpleNamespace(max_position_embeddings=22, model_type=self.model_type)
        config.get_text_config = lambda: config
        modules = {
            "embeddings.word_embeddings": SimpleNamespace(weight=range(9), padding_idx=1),
            "embeddings.position_embeddings": SimpleNamespace(weight=range(22), padding_idx=1),
        }
        self.model = SimpleNamespace(
            dtype=np.dtype("f4"), config=config, named_modules=modules.items
        )

    def __call__(self, rows, **options):
        return rows if isinstance(rows, list) else {"text": f"{len(rows)} {options}"}


@pytest.fixture
def opened(monkeypatch):
    def opened(task, window=None):
        library = SimpleNamespace(pipeline=lambda *_, **__: Echo(window))
        monkeypatch.setitem(sys.modules, "transformers", library)
        return open_pipeline(SimpleNamespace(files="."), HuggingFaceModel(task))

    return opened


@looped
async def test_texts_and_pairs_are_limited_to_the_positions_that_the_model_can_use(opened):
    async with replica(opened("text-classification")) as client:
        for inputs, cause in [
            (["long " * 21, "short", "middle " * 5], "text 1 of 3 has 21 tokens"),
            ([{"text": "a " * 11, "text_pair": "b " * 10}], "the pair has 21 tokens"),
            ([{"text": "a", "text_pair": " " * 5000 + "b " * 20}], "the pair has 21 tokens"),
        ]:
            got = await client.post(INVOKE, json={"inputs": inputs})
            assert (got.status_code, cause in got.text) == (400, True), got.text
            got = await client.post(INVOKE, json={"inputs": inputs, "params": {"truncate": True}})
            assert got.json() == {"predictions": inputs}
        assert (await client.post(INVOKE, json={"inputs": "a " * 20})).is_success


@looped
async def test_a_classifier_gets_both_texts_of_a_pair_however_they_are_sent(opened):
    model = opened("text-classification")
    pairs = [{"text": "q", "text_pair": "a b"}, {"text": "q", "text_pair": "c"}]
    table = pd.DataFrame(pairs)
    async with replica(model) as client:
        for how in (
            *({"json": {form: pairs}} for form in ("inputs", "instances", "dataframe_records")),
            {"json": {"inputs": {"text": "q", "text_pair": ["a b", "c"]}}},
            {"content": table.to_csv(index=False), "headers": {"Content-Type": "text/csv"}},
        ):
            assert (await client.post(INVOKE, **how)).json() == {"predictions": pairs}
        got = await client.post(INVOKE, json={"inputs": [*pairs, {"text": "alone"}]})
        assert got.json() == {"predictions": [*pairs, "alone"]}
        # `models.predict` takes a bare list only for a model that lists one input.
        assert len((await client.get("/v2/models/delay")).json()["inputs"]) == 1
    assert [*LoadedModel(model).predict(table.assign(id=1))["predict"]] == pairs
    for columns, taken in [(["text_pair", "id", "text"], [(2,), (0,)]), (["text"], [(0,)])]:
        assert [each.columns for each in match_columns(model, columns, ())] == taken


@looped
async def test_no_field_of_a_row_is_dropped_in_silence(opened):
    async with replica(opened("token-classification")) as client:
        for name, cause in {"text_pair": "there is no input", "truncate": "in `params`"}.items():
            rows = [{"text": "a", name: "b"}]
            got = await client.post(INVOKE, json={"inputs": rows})
            assert (got.status_code, cause in got.text) == (400, True), got.text
            got = await client.post(INVOKE, json={"dataframe_records": rows})
            assert got.json() == {"predictions": ["a"], "ignored": [name]}
        got = await client.post(INVOKE, json={"inputs": [{"text": "a", "context": "b"}]})
        assert got.json() == {"predictions": ["a"], "ignored": ["context"]}


def as_file(image, kind, **options):
    image.save(file := io.BytesIO(), kind, **options)
    return file.getvalue()


@pytest.mark.parametrize("kind", IMAGE_FORMATS)
def test_an_image_is_decoded_whole_or_refused(kind):
    image = Image.radial_gradient("L").resize((60, 40))
    file = as_file(image, kind)
    assert np.abs(np.asarray(read_image(file), int) - np.asarray(image.convert("RGB"))).mean() < 2
    with pytest.raises(WrongInput, match="damaged"):
        read_image(file[: len(file) // 2])


def test_a_photo_is_turned_upright_and_odd_images_are_refused():
    exif = Image.Exif()
    exif[0x0112] = 6  # The orientation.
    assert read_image(as_file(Image.new("RGB", (6, 4)), "JPEG", exif=exif)).size == (4, 6)
    for size, kind, cause in [((1, 101), "PNG", "1 x 101"), ((4, 4), "PPM", "none of the formats")]:
        with pytest.raises(WrongInput, match=cause):
            read_image(as_file(Image.new("L", size), kind))


class Tensor(np.ndarray):
    def to(self, *_):
        return self


class Tokens(dict):
    to = Tensor.to


class Letters:
    """A tokenizer whose tokens are characters, after one special token."""

    model_max_length, padding_side = 10**30, "right"

    def __call__(self, first, second="", max_length=None, return_offsets_mapping=False, **_):
        if isinstance(first, list):
            return {"input_ids": [f"^{each}" for each in first]}
        found = Tokens(ids=np.array([[*f"^{first}{second}"[:max_length]]]).view(Tensor))
        found.sequence_ids = lambda: [None] + [0] * len(first) + [1] * len(second)
        if return_offsets_mapping:
            places = [0, *range(len(first)), *range(len(second))]
            found["offset_mapping"] = np.array([[(at, at + 1) for at in places]])
        return found

    def decode(self, tokens, **_):
        return "".join(tokens)


@pytest.fixture
def bare(monkeypatch):
    def bare(task, compute, **languages):
        parts = Echo(None)
        vars(compute).update(vars(parts.model), device="cpu", generate=compute)
        compute.config.is_encoder_decoder = True
        names = "max_new_tokens max_length decoder_start_token_id eos_token_id forced_bos_token_id"
        compute.generation_config = SimpleNamespace(**dict.fromkeys(names.split()))
        parts.model, parts.tokenizer = compute, Letters()
        vars(parts.tokenizer).update(languages)
        parts.processor = lambda images, **_: Tokens(size=images.size)
        monkeypatch.setitem(sys.modules, "transformers", SimpleNamespace())
        monkeypatch.setattr(opening, "BareModel", lambda *_, **__: parts)
        model = open_pipeline(SimpleNamespace(files="."), HuggingFaceModel(task))
        return lambda params=None, **row: LoadedModel(model).predict(
            {name: [cell] for name, cell in row.items()}, params=params
        )

    return bare


def test_an_answer_is_found_anywhere_in_a_long_context(bare):
    def point(ids):
        assert ids.shape[1] <= 20
        none = 5 * (ids == "^")
        return SimpleNamespace(
            start_logits=9 * (ids == "<") + none, end_logits=9 * (ids == ">") + none
        )

    ask = bare("question-answering", point)
    for at in range(45):
        (found,) = ask(question="<?>", context="." * at + "<abc>" + "." * (44 - at))["predict"]
        assert (found["start"], found["answer"]) == (at, "<abc>")
    (found,) = ask({"handle_impossible_answer": True}, question="?", context="abc")["predict"]
    assert found["answer"] == ""
    for question, context, cause in [("?" * 10, "a", "shorten the question"), ("?", "", "empty")]:
        with pytest.raises(WrongInput, match=cause):
            ask(question=question, context=context)


def test_a_written_text_says_if_it_was_cut_and_no_language_is_guessed(bare):
    def repeat(ids, max_new_tokens, forced_bos_token_id=""):
        return [[*ids[0], *str(forced_bos_token_id)][: max_new_tokens + 1]]

    def write(text, **params):
        return tuple(ask(params, text=text)["predict"][0].values())

    ask = bare("text2text-generation", repeat)
    assert (write("abc"), write("abc", max_new_tokens=2)) == (("abc", "stop"), ("ab", "length"))
    assert write("a" * 30, truncate=True)[0] == "a" * 19
    with pytest.raises(WrongInput, match="at most 20"):
        write("a" * 20)
    ask = bare("text2text-generation", repeat, src_lang="en", lang_code_to_id={"en": 1, "de": 2})
    assert write("a", src_lang="en", tgt_lang="de")[0] == "a2"
    for params, cause in [({}, "needs the params"), ({"src_lang": "x"}, "knows no language")]:
        with pytest.raises(WrongInput, match=cause):
            write("a", tgt_lang="de", **params)


def test_an_image_gets_a_vector_a_text_or_a_mask(bare, opened, monkeypatch):
    assert PARAMS.keys() == TASKS.keys()
    file = as_file(Image.new("RGB", (6, 4)), "PNG")
    ask = bare("image-feature-extraction", lambda size: {"pooler_output": np.array([size])})
    assert ask(image=file)["embedding"].tolist() == [[6, 4]]
    ask = bare("image-to-text", lambda size, **_: [f"^{size}"])
    assert ask(image=file)["predict"][0]["generated_text"] == "(6, 4)"
    monkeypatch.setattr(Echo, "__call__", lambda _, image, **__: [{"mask": image}])
    (found,) = LoadedModel(opened("image-segmentation")).predict({"image": [file]})["predict"]
    assert base64.b64decode(found[0]["mask"]) == file
    model = LoadedModel(opened("zero-shot-image-classification"))
    for params, cause in [({}, "needs the param"), ({"candidate_labels": ["a " * 19]}, "shorten")]:
        with pytest.raises(WrongInput, match=cause):
            model.predict({"image": [file]}, params=params)


def tone(seconds, rate=RATE):
    return np.sin(np.arange(int(seconds * rate)) * 2 * np.pi * 440 / rate).astype("f4") / 2


def encode(samples, kind="wav", codec="pcm_f32le", rate=RATE, *, piped=False, tracks=1, **options):
    """Returns a file. If it is `piped`, the encoder can't go back to record the length."""
    content = io.BytesIO()
    with av.open(SimpleNamespace(write=content.write) if piped else content, "w", kind) as file:
        for stream in [file.add_stream(codec, rate, options, layout="mono") for _ in range(tracks)]:
            frame = av.AudioFrame.from_ndarray(samples[None], "flt", "mono")
            frame.sample_rate, frame.pts = rate, 0
            file.mux(stream.encode(frame) + stream.encode())
    return content.getvalue()


def assert_is_tone(samples, seconds):
    assert len(samples) / RATE == pytest.approx(seconds, abs=0.2)
    pitch = np.abs(np.fft.rfft(samples[-RATE:])).argmax()
    assert (pitch, samples[-RATE:].std()) == pytest.approx((440, 0.35), abs=0.03)


@pytest.mark.parametrize(
    ("kind", "codec", "piped"),
    [
        ("wav", "pcm_s16le", True), ("flac", "flac", True), ("ogg", "libopus", True),
        ("webm", "libopus", True), ("ipod", "aac", False), ("aiff", "pcm_s16be", False),
    ],
)  # fmt: skip
def test_audio_is_decoded_whole_and_resampled(kind, codec, piped):
    file = encode(tone(2, 48_000), kind, codec, 48_000, piped=piped)
    assert_is_tone(read_audio(file, RATE, 2), 2)


def test_every_sample_arrives():
    assert np.array_equal(read_audio(encode(tone(1)), RATE, 1), tone(1))
    assert len(read_audio(encode(tone(1, 8000), rate=8000), RATE, 1)) == RATE
    assert np.abs(read_audio(encode(tone(9), "mp3", "mp3"), RATE, 9) - tone(9))[99:-99].max() < 0.1


def test_an_mp3_is_longer_than_its_first_frames_suggest():
    noise = np.random.default_rng(0).uniform(-1, 1, RATE).astype("f4")
    variable = {"flags": "+qscale", "global_quality": "472"}
    file = encode(np.r_[noise, tone(9)], "mp3", "mp3", piped=True, **variable)
    assert_is_tone(read_audio(file, RATE, 60), 10)


@pytest.mark.parametrize(
    ("kind", "codec", "rate"),
    [("mp3", "mp3", RATE), ("mp3", "mp3", 44_100), ("ogg", "libopus", RATE)],
)
def test_joined_recordings_are_decoded_to_their_end(kind, codec, rate, monkeypatch):
    monkeypatch.setattr(audio, "MAX_CHANGES", 1)
    file = encode(tone(1) * 0, kind, codec) + encode(tone(2, rate), kind, codec, rate)
    assert_is_tone(read_audio(file, RATE, 60), 3)


def test_audio_that_cannot_be_decoded_whole_is_refused(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(audio, "MAX_CHANGES", 1)
    monkeypatch.setattr(audio, "MAX_SAMPLES", 100_000)
    (tmp_path / "a.wav").write_bytes(wav := encode(tone(1)))
    changing = (encode(tone(1, rate), "mp3", "mp3", rate) for rate in (8000, RATE, 8000))
    for file, cause in [
        (b"", "damaged"),
        (b"ffconcat version 1.0\nfile a.wav\n", "isn't WAV"),
        (encode(tone(1), "flac", "flac")[:-100], "damaged"),
        (encode(tone(1) * np.nan), "aren't numbers"),
        (wav + wav, "several WAV files"),
        (encode(tone(1), "aiff", "pcm_s16be") * 2, "several AIFF files"),
        (encode(tone(1), "ipod", "aac") * 2, "several M4A files"),
        (encode(tone(1), "matroska", tracks=2), "2 audio tracks"),
        (encode(tone(0.05)), "shorter than 0.1"),
        (encode(tone(1), rate=10), "longer than 5 seconds"),
        (encode(tone(3, 48_000), rate=48_000), "longer than 2 seconds"),
        (encode(tone(1), rate=800_000), "sample rate"),
        (b"".join(changing), "too often"),
    ]:
        with pytest.raises(WrongInput, match=cause):
            read_audio(file, RATE, 5)


def test_audio_beyond_the_models_window_is_not_cut_in_silence(opened):
    def ask(task, window, seconds, **params):
        model = LoadedModel(opened(task, window))
        return model.predict({"audio": [encode(tone(seconds))]}, params=params)["predict"][0][
            "text"
        ]

    assert ask("audio-classification", 1500, 1.55) == "1550 {}"
    with pytest.raises(WrongInput, match=r"is 2\.0 seconds long, .* at most 1\.5: .*truncate"):
        ask("audio-classification", 1500, 2)
    assert ask("audio-classification", 1500, 2, truncate=True) == "2000 {}"
    assert ask("audio-classification", None, 2) == "2000 {}"
    assert ask("automatic-speech-recognition", 2000, 2) == "2000 {}"
    assert ask("automatic-speech-recognition", 1500, 2) == "2000 {'return_timestamps': True}"


def test_long_speech_is_refused_by_a_model_that_cannot_take_it_in_pieces(opened, monkeypatch):
    def ask(kind, seconds, **params):
        monkeypatch.setattr(Echo, "type", kind)
        model = LoadedModel(opened("automatic-speech-recognition"))
        (answer,) = model.predict({"audio": [encode(tone(seconds))]}, params=params)["predict"]
        return answer["text"]

    monkeypatch.setattr(Echo, "model_type", "other")
    assert ask("seq2seq", 30) == "30000 {}"
    with pytest.raises(WrongInput, match=r"is 31\.0 seconds long, .*truncate"):
        ask("seq2seq", 31)
    assert ask("seq2seq", 31, truncate=True) == ask("tdt", 31) == "31000 {}"
    assert ask("ctc", 31) == "31000 {'chunk_length_s': 30}"


@pytest.mark.parametrize("excuse", [None, "loaded", "unused", "computed", "quantized"])
def test_a_model_that_would_answer_with_random_weights_is_refused(monkeypatch, excuse):
    def watch(hook):
        return nullcontext(None if excuse == "unused" else hook())

    weight = SimpleNamespace(is_leaf=True, is_meta=False, _is_hf_initialized=excuse == "loaded")
    weight.cpu = lambda: weight
    weight.equal = lambda other: excuse == "computed"
    layers = {"classifier": SimpleNamespace(weight=weight, register_forward_pre_hook=watch)}
    pipeline = Echo(None)
    pipeline.model.named_modules = layers.items
    pipeline.model.is_quantized = excuse == "quantized"
    library = SimpleNamespace(pipeline=lambda *_, **__: pipeline)
    monkeypatch.setitem(sys.modules, "transformers", library)
    with nullcontext() if excuse else pytest.raises(TaskFailure, match="for `classifier`"):
        open_pipeline(SimpleNamespace(files="."), HuggingFaceModel("text-classification"))


@looped
async def test_a_pipeline_that_grampus_does_not_know_decides_on_its_params(monkeypatch):
    pipeline = Echo(None)
    pipeline._sanitize_parameters = lambda sise=None, **more: [more.get("size")]
    kinds = {"new": {"type": "text"}, "opens-urls": {"type": "video"}}
    library = SimpleNamespace(pipeline=lambda *_, **__: pipeline)
    library.pipelines = SimpleNamespace(check_task=lambda task: (task, kinds[task], None))
    monkeypatch.setitem(sys.modules, "transformers", library)

    def opened(task):
        return open_pipeline(SimpleNamespace(files="."), HuggingFaceModel(task, takes="text"))

    with pytest.raises(TaskFailure, match="takes more than a text"):
        opened("opens-urls")
    async with replica(opened("new")) as client:
        for text, params, status, part in [
            ("abc", {"size": 2}, 200, "3 {'size': 2}"),
            ("abc", {"sise": 2}, 400, "no param 'sise'"),
            ("abc", {"size": "/etc"}, 400, "a number"),
            ("a " * 21, {}, 400, "21 tokens"),
        ]:
            got = await client.post(INVOKE, json={"inputs": [text], "params": params})
            assert (got.status_code, part in got.text) == (status, True), got.text
