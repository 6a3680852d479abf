"""Serves a model as a user would, and compares its answers with those of its own library.

Usage: python huggingface_user.py CHECK, in an empty folder and the environment of a node.
"""

import base64
import io
import json
import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from unittest import TestCase

import httpx
import numpy as np
import openai
import psutil
import pyarrow.parquet
import soundfile
import torch
import transformers
from PIL import Image
from transformers import pipeline

from grampus import Client

TEXTS = ["A fine film.", "Dull, slow, and far too long for what it has to say.", "Schön! 😀"]
LONG = "word " * 600
client = Client()


def grampus(*arguments):
    subprocess.run([sys.executable, "-m", "grampus.cli.main", *arguments], check=True)


class Served:
    def __init__(self, source, *options, name="m"):
        grampus("model", "add", name, source, "--alias", "prod", *options)
        Path("m.yaml").write_text(f"service: {name}\nmodel: {name}@prod\n")
        grampus("service", "apply", "m.yaml", "--wait")
        self.service = client.service(name)
        url, token = self.service.url.rstrip("/"), self.service.token()
        headers = {"Authorization": f"Bearer {token}"}
        self.http = httpx.Client(base_url=url, headers=headers, timeout=300)
        self.base_url = url.removesuffix(f"/services/{name}") + "/v1"
        self.openai = openai.OpenAI(base_url=self.base_url, api_key=token, max_retries=0)

    def post(self, cells, **params):
        return self.http.post("/invocations", json={"inputs": cells, "params": params})

    def invoke(self, cells, **params):
        response = self.post(cells, **params)
        assert response.status_code == 200, response.text
        return response.json()["predictions"]

    def refuses(self, cells, cause, **params):
        response = self.post(cells, **params)
        assert response.status_code == 400, response.text
        assert cause in response.json()["error"], response.text


def assert_same(found, wanted):
    if isinstance(wanted, dict):
        assert found.keys() == wanted.keys(), (found, wanted)
        assert_same([found[key] for key in wanted], [*wanted.values()])
    elif isinstance(wanted, list | tuple | np.ndarray):
        for one, other in zip(found, wanted, strict=True):
            assert_same(one, other)
    elif isinstance(wanted, float | np.floating):
        assert abs(found - wanted) < 1e-5, (found, wanted)
    else:
        assert found == wanted, (found, wanted)


@contextmanager
def raises(kind, cause=""):
    try:
        yield
    except kind as error:
        if cause not in f"{error} {getattr(error, 'body', '')}":
            raise
    else:
        raise AssertionError(f"there was no {kind.__name__}")


def until(condition):
    deadline = time.monotonic() + 300
    while not (found := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.2)
    return found


def at_once(function, values):
    with ThreadPoolExecutor(len(values)) as threads:
        return list(threads.map(function, values))


def as_base64(content):
    return base64.b64encode(content).decode()


def as_file(image, kind):
    image.save(file := io.BytesIO(), kind)
    return file.getvalue()


def as_wav(seconds, rate=16_000, channels=1):
    tone = np.sin(np.arange(int(seconds * rate)) * 1500 / rate).astype("f4") / 2
    soundfile.write(file := io.BytesIO(), np.c_[(tone,) * channels], rate, "FLOAT", format="WAV")
    return tone, file.getvalue()


def embeddings():
    from sentence_transformers import SentenceTransformer

    repo = "sentence-transformers/all-MiniLM-L6-v2"
    served, own = Served(f"hf://{repo}"), SentenceTransformer(repo)
    wanted = own.encode(TEXTS)

    def embed(texts, **options):
        answer = served.openai.embeddings.create(model="m", input=texts, **options)
        assert answer.model == "m@1"
        return [each.embedding for each in answer.data]

    assert [each.id for each in served.openai.models.list()] == ["m"]
    assert_same(embed(TEXTS), wanted)
    assert_same(embed(TEXTS, encoding_format="float"), wanted)
    assert_same(at_once(lambda text: embed(text)[0], TEXTS * 8), [*wanted] * 8)
    short = own.encode(TEXTS, truncate_dim=64, normalize_embeddings=True)
    assert_same(embed(TEXTS, dimensions=64), short)
    usage = served.openai.embeddings.create(model="m", input=TEXTS).usage
    assert usage.prompt_tokens == sum(map(len, own.tokenizer(TEXTS)["input_ids"]))
    with raises(openai.BadRequestError, "602 tokens, but the model takes at most 256"):
        embed(LONG)
    assert_same(embed(LONG, extra_body={"truncate": True}), own.encode([LONG]))
    with raises(openai.NotFoundError, "has no chat template"):
        served.openai.chat.completions.create(model="m", messages=[])
    assert_same(served.invoke(TEXTS), wanted)
    assert_same(client.models.predict("m", {"text": TEXTS})["embedding"], wanted)
    assert_same(client.models.load("m").predict({"text": TEXTS})["embedding"], wanted)


def sentiment():
    repo = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
    served, own = Served(f"hf://{repo}"), pipeline("text-classification", repo)
    wanted = own(TEXTS)
    assert_same(served.invoke(TEXTS), wanted)
    assert_same(served.invoke(TEXTS, top_k=2), own(TEXTS, top_k=2))
    assert_same(served.invoke([LONG], truncate=True), own([LONG], truncation=True))
    assert served.invoke([]) == []
    served.refuses(TEXTS, "'top_k' is invalid", top_k=0)
    answers = at_once(lambda text: served.post([text]), [*TEXTS, LONG] * 4)
    assert [each.status_code for each in answers] == [200, 200, 200, 400] * 4
    assert_same([each.json()["predictions"][0] for each in answers if each.is_success], wanted * 4)
    labels = [each["label"] for each in wanted]
    assert [*client.models.predict("m", {"text": TEXTS})["label"]] == labels
    pyarrow.parquet.write_table(pyarrow.table({"text": TEXTS}), "in.parquet")
    grampus("model", "score", "m", "--in", "in.parquet", "--out", "out", "--wait")
    assert_same(pyarrow.parquet.read_table("out").select(["label", "score"]).to_pylist(), wanted)


def images():
    repo = "microsoft/resnet-50"
    served, own = Served(f"hf://{repo}"), pipeline("image-classification", repo)
    files = [
        as_file(Image.radial_gradient("L"), "JPEG"),
        as_file(Image.effect_mandelbrot((300, 200), (-2, -1, 1, 1), 50).convert("RGBA"), "PNG"),
    ]
    wanted = [own(Image.open(io.BytesIO(each))) for each in files]
    assert_same(served.invoke([*map(as_base64, files)]), wanted)
    assert_same(client.models.predict("m", {"image": files})["predict"], wanted)
    uploaded = served.http.post("/invocations", content=files[0])
    assert_same(uploaded.json()["predictions"], wanted[:1])
    Path("photo.jpg").write_bytes(files[0])
    served.refuses([str(Path("photo.jpg").resolve())], "Paths and URLs aren't opened")
    served.refuses([as_base64(files[1][:500])], "the image is damaged")
    served.refuses([as_base64(b"no image")], "in none of the formats")
    served.refuses([as_base64(as_file(Image.new("L", (1, 5000)), "PNG"))], "1 x 5000 pixels")
    served.refuses([as_base64(as_file(Image.new("1", (9000, 9000)), "PNG"))], "pixels: shrink")


def speech():
    repo = "openai/whisper-tiny"
    served, own = Served(f"hf://{repo}"), pipeline("automatic-speech-recognition", repo)
    samples, file = as_wav(2)
    assert_same(served.invoke([as_base64(file)]), [own(samples)])
    wanted = own(samples, return_timestamps=True, generate_kwargs={"language": "de"})
    assert_same(served.invoke([as_base64(file)], return_timestamps=True, language="de"), [wanted])
    if shutil.which("ffmpeg"):  # The pipeline decodes files with it.
        _, other = as_wav(2, 44_100, channels=2)
        assert_same(served.invoke([as_base64(other)]), [own(other)])
    long, longer_file = as_wav(31)
    wanted = own(long, return_timestamps=True)["text"]
    assert served.invoke([as_base64(longer_file)]) == [{"text": wanted}]
    served.refuses([as_base64(b"RIFF and then nothing")], "the audio is damaged")
    served.refuses([as_base64(as_wav(0)[1])], "the audio is shorter")
    served.refuses([as_base64(file)], "knows no language", language="klingon")


def _engines():
    """Returns the chat servers of this node."""
    return [
        each
        for each in psutil.process_iter(["cmdline", "environ"])
        if any(part.endswith("engine_main.py") for part in each.info["cmdline"] or ())
        and (each.info["environ"] or {}).get("TMPDIR") == os.environ["TMPDIR"]
    ]


def chat():
    repo = "HuggingFaceTB/SmolLM2-135M-Instruct"
    served, own = Served(f"hf://{repo}"), pipeline("text-generation", repo)
    messages = [{"role": "user", "content": "What is the capital of France?"}]
    (greedy,) = own(messages, max_new_tokens=12, do_sample=False, return_full_text=False)
    wanted = greedy["generated_text"]

    def ask(**options):
        defaults = {"model": "m", "messages": messages, "max_tokens": 12, "temperature": 0}
        return served.openai.chat.completions.create(**defaults | options)

    def join(chunks):
        return "".join(each.choices[0].delta.content or "" for each in chunks if each.choices)

    assert_same(ask().choices[0].message.content, wanted)
    chunks = [*ask(stream=True, stream_options={"include_usage": True})]
    assert join(chunks) == wanted
    assert {each.model for each in chunks} == {"m@1"}
    assert chunks[-1].usage.completion_tokens > 3
    assert join(ask(stream=True, stop="of Fr")) == wanted.partition("of Fr")[0] != wanted
    assert ask(temperature=2, seed=1).choices[0].message.content != wanted
    assert served.invoke([messages[0]["content"]], max_new_tokens=12) == [
        {"generated_text": wanted}
    ]
    tool = {"type": "function", "function": {"name": "look_up"}}
    for name, value in {"n": 2, "tools": [tool], "max_tokens": 8190}.items():
        with raises(openai.BadRequestError, f"'param': '{name}'"):
            ask(**{name: value})
    with raises(openai.BadRequestError, "context_length_exceeded"):
        ask(messages=[{"role": "user", "content": LONG * 20}])
    with raises(openai.NotFoundError, "model_not_found"):
        ask(model="openai-community/gpt2")
    (engine,) = _engines()
    assert not [c for p in (engine, *engine.children()) for c in p.net_connections("inet")]

    endless = {"logit_bias": {str(own.tokenizer.eos_token_id): -100}, "max_tokens": 8000}
    seeded = ask(temperature=2, seed=1).choices[0].message.content
    with ask(stream=True, **endless) as stream:
        next(stream), next(stream)
        answers = at_once(lambda seed: ask(temperature=2, seed=seed, timeout=120), [1, None, None])
        assert [each.choices[0].message.content == seeded for each in answers] == [1, 0, 0]

    # Chats with a seed run one at a time, so the next one shows that this one has stopped.
    with ask(stream=True, seed=1, **endless) as stream:
        next(stream), next(stream)
    assert ask(timeout=120, seed=1).choices[0].message.content == wanted

    # The stream stays open while version 2 starts and takes over.
    Path("m.yaml").write_text("service: m\nmodel: m@prod\nupdate: {steps: [100]}\nbatch: 8\n")
    stream = ask(stream=True, **endless)
    next(stream)
    grampus("service", "apply", "m.yaml")
    until(lambda: len(_engines()) == 2)
    assert ask(timeout=600).choices[0].message.content == wanted
    began, count = time.monotonic(), 0
    for _ in stream:  # It raises if the stream is cut.
        count += 1
        if time.monotonic() - began > 15:  # Longer than `grace`.
            break
    else:
        raise AssertionError(f"the stream ended after {count} chunks")
    stream.close()
    until(lambda: not engine.is_running())

    # A replica ends with its engine, the caller sees an error, and a new replica takes over.
    stream = ask(stream=True, **endless)
    next(stream)
    (engine,) = _engines()
    engine.kill()
    with raises(Exception):
        join(stream)
    until(lambda: served.post(["Hi"], max_new_tokens=1).is_success)


def other_tasks():
    """Tiny models with random weights, as `save_pretrained` writes them."""
    torch.manual_seed(0)
    words = [
        "[PAD]",
        "[UNK]",
        "[CLS]",
        "[SEP]",
        "[MASK]",
        *"a fine film dull word this is .".split(),
    ]
    tokenizer = transformers.BertTokenizer(vocab={word: n for n, word in enumerate(words)})
    small = {"hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
    bert = transformers.BertConfig(
        vocab_size=len(words), max_position_embeddings=32, initializer_range=1.0, **small,
        id2label={0: "contradiction", 1: "entailment"},
        label2id={"contradiction": 0, "entailment": 1},
    )  # fmt: skip

    def check(task, model, processors, cells, own_cells=None, **params):
        for each in (model, *processors):
            each.save_pretrained(task)
        client.models.add(task, task, task=task)
        own, loaded = pipeline(task, task), client.models.load(task)
        name = loaded.signature.inputs[0].name
        for rows in (1, len(cells)):
            found = loaded.predict({name: cells[:rows]}, params=params)
            wanted = [own(each, **params) for each in (own_cells or cells)[:rows]]
            records = [
                dict(zip(found, row, strict=True)) for row in zip(*found.values(), strict=True)
            ]
            assert_same(found["predict"] if "predict" in found else records, wanted)
        return lambda cell, **params: loaded.predict({name: [cell]}, params=params)

    texts, model = ["this is a fine film .", "dull"], transformers.BertForTokenClassification(bert)
    predict = check("token-classification", model, [tokenizer], texts)
    with raises(ValueError, "at most 32"):
        predict(LONG)
    assert len(predict(LONG, truncate=True)["predict"][0]) == 30
    masked = ["a [MASK] film .", "[MASK]", "[MASK] is [MASK]"]
    predict = check("fill-mask", transformers.BertForMaskedLM(bert), [tokenizer], masked, top_k=2)
    with raises(ValueError, "needs [MASK]"):
        predict("a film")
    model = transformers.BertForSequenceClassification(bert)
    predict = check(
        "zero-shot-classification", model, [tokenizer], texts, candidate_labels=["fine", "dull"]
    )
    with raises(ValueError, "candidate_labels"):
        predict("a film")
    with raises(ValueError, "at most 26"):
        predict("word " * 28, candidate_labels=["fine"])

    config = transformers.YolosConfig(**small, image_size=[64, 64], num_detection_tokens=3)
    processor = transformers.YolosImageProcessor(size={"shortest_edge": 64, "longest_edge": 96})
    pictures = [Image.radial_gradient("L"), Image.linear_gradient("L").resize((90, 60))]
    files = [as_file(each, "PNG") for each in pictures]
    model = transformers.YolosForObjectDetection(config)
    check("object-detection", model, [processor], files, pictures, threshold=0.0)

    config = transformers.Wav2Vec2Config(**small, conv_dim=[8] * 7, vocab_size=4)
    extractor = transformers.Wav2Vec2FeatureExtractor()
    sounds, files = zip(as_wav(1), as_wav(0.5), strict=True)
    model = transformers.Wav2Vec2ForSequenceClassification(config)
    predict = check("audio-classification", model, [extractor], [*files], sounds)
    with raises(ValueError, "longer than 120 seconds"):
        predict(as_wav(121, 8000)[1])
    config_ast = transformers.ASTConfig(**small, max_length=100)
    model, ast = (
        transformers.ASTForAudioClassification(config_ast),
        transformers.ASTFeatureExtractor(max_length=100),
    )
    predict = check("audio-classification", model, [ast], [*files], sounds)
    with raises(ValueError, "takes at most 1.1"):
        predict(as_wav(2)[1])
    assert predict(as_wav(2)[1], truncate=True)
    Path("vocab.json").write_text(json.dumps({"<pad>": 0, "<unk>": 1, "|": 2, "a": 3}))
    parts = [extractor, transformers.Wav2Vec2CTCTokenizer("vocab.json")]
    model = transformers.Wav2Vec2ForCTC(config)
    predict = check("automatic-speech-recognition", model, parts, [*files], sounds)
    assert predict(as_wav(40)[1], return_timestamps=True).keys() == {"text", "chunks"}

    # A model without a chat template continues the text, within its context.
    config = transformers.GPT2Config(
        vocab_size=len(words), n_positions=32, n_embd=16, n_layer=1, n_head=2
    )
    for each in (transformers.GPT2LMHeadModel(config), tokenizer):
        each.save_pretrained("gpt")
    served, own = Served("gpt"), pipeline("text-generation", "gpt")
    wanted = own("a film", max_new_tokens=5, do_sample=False, return_full_text=False)
    assert served.invoke(["a film"], max_new_tokens=5, temperature=0) == wanted
    assert served.invoke(["word " * 29])
    served.refuses(["word " * 29], "lower max_new_tokens", max_new_tokens=5)


def save_with_adapter(model, folder, **options):
    """Saves a model, and then an adapter that changes its answers. Returns both together."""
    import peft

    model.save_pretrained(folder)
    model.name_or_path = "where/it-was-trained"
    config = peft.LoraConfig(init_lora_weights=False, target_modules="all-linear", **options)
    tuned = peft.get_peft_model(model, config)
    tuned.save_pretrained(folder, save_embedding_layers=False)
    return tuned.eval()


def fine_tuned():
    """Adapters, pairs, long texts and seeds, on tiny models whose tokenizer records no limit."""
    torch.manual_seed(0)
    words = "[CLS] [PAD] [UNK] [SEP] [MASK] a fine film dull word".split()
    words += map(str, range(200))
    tokenizer = transformers.BertTokenizer(vocab={word: n for n, word in enumerate(words)})
    small = {"hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
    small |= {"vocab_size": len(words), "max_position_embeddings": 34, "initializer_range": 0.2}
    config = transformers.RobertaConfig(**small)
    for folder in ("tuned", "vectors"):
        tokenizer.save_pretrained(folder)
    model = transformers.RobertaForSequenceClassification(config)
    tuned = save_with_adapter(model, "tuned", task_type="SEQ_CLS")
    served = Served("tuned")
    own = pipeline("text-classification", tuned.merge_and_unload(), tokenizer=tokenizer)
    assert_same(served.invoke(TEXTS), own(TEXTS))
    assert_same(client.models.predict("m", TEXTS)["score"], [each["score"] for each in own(TEXTS)])
    pairs = [{"text": "a film", "text_pair": each} for each in TEXTS]
    wanted, table = own(pairs), pyarrow.Table.from_pylist(pairs)
    assert_same(at_once(lambda row: served.invoke([row])[0], pairs + TEXTS), wanted + own(TEXTS))
    scores = [each["score"] for each in wanted]
    assert_same(client.models.predict("m", table.to_pydict())["score"], scores)
    assert_same(client.models.load("m").predict(table.to_pydict())["score"], scores)
    pyarrow.parquet.write_table(table, "in.parquet")
    grampus("model", "score", "m", "--in", "in.parquet", "--out", "out", "--wait")
    assert_same(pyarrow.parquet.read_table("out")["score"].to_pylist(), scores)
    for rows in ([LONG], [{"text": "a film", "text_pair": LONG}]):
        served.refuses(rows, "at most 32")
        assert_same(served.invoke(rows, truncate=True), own(rows, truncation=True, max_length=32))

    tuned = save_with_adapter(transformers.RobertaModel(config), "vectors")
    client.models.add("headless", "vectors", task="text-classification")
    with TestCase().assertRaisesRegex(Exception, "would be random"):  # noqa: PT027
        client.models.load("headless")
    client.models.add("vectors", "vectors", task="embeddings")
    found = client.models.load("vectors").predict({"text": [LONG]}, params={"truncate": True})
    tokens = tokenizer(LONG, truncation=True, max_length=32, return_tensors="pt")
    assert_same(found["embedding"], tuned(**tokens).last_hidden_state.mean(1).tolist())

    tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=tokenizer.backend_tokenizer)
    tokenizer.chat_template = "{{ messages[0].content }}"
    tokenizer.save_pretrained("chat")
    config = transformers.LlamaConfig(**small, intermediate_size=16, eos_token_id=None)
    model = transformers.LlamaForCausalLM(config)
    model.generation_config.suppress_tokens = [*range(5)]
    tuned = save_with_adapter(model, "chat", task_type="CAUSAL_LM", lora_alpha=64)
    prompt = tokenizer("a film", add_special_tokens=False, return_tensors="pt").input_ids
    wanted = tokenizer.decode(tuned.generate(input_ids=prompt, max_new_tokens=12)[0, 2:])
    with tuned.disable_adapter():
        assert (
            tokenizer.decode(tuned.generate(input_ids=prompt, max_new_tokens=12)[0, 2:]) != wanted
        )
    served = Served("chat", name="chat")
    (answer,) = served.invoke(["a film"], max_new_tokens=12, temperature=0)
    assert_same(answer["generated_text"].strip(), wanted)

    chat = {"model": "chat", "messages": [{"role": "user", "content": "a film"}], "temperature": 2}
    answers = [served.openai.chat.completions.create(**chat, seed=n) for n in (7, None) * 3]
    texts = [each.choices[0].message.content for each in answers]
    assert (len(set(texts[::2])), len(set(texts[1::2]))) == (1, 3)


def unservable():
    """Faults that only loading reveals: an unknown architecture, and a chat model's lost head."""
    config = transformers.LlamaConfig(
        hidden_size=16, intermediate_size=16, num_hidden_layers=1, num_attention_heads=2
    )
    for name, change, cause in [
        ("unknown", {"model_type": "whale", "architectures": ["WhaleForMaskedLM"]}, "`whale`"),
        ("headless", {"architectures": ["LlamaForCausalLM"]}, "no weights for `lm_head`"),
    ]:
        transformers.LlamaModel(config).save_pretrained(name)
        transformers.BertTokenizer(chat_template="{{ messages[0].content }}").save_pretrained(name)
        Path(name, "config.json").write_text(json.dumps(config.to_dict() | change))
        with raises(subprocess.CalledProcessError):
            Served(name, name=name)
        (replica,) = client.service(name).info().members
        assert replica.reason.startswith("its model can't be served"), replica
        assert cause in replica.reason, replica


QUESTION = "How many people live in Berlin?"
FACTS = ["Bananas are yellow.", "Berlin has 3,520,031 inhabitants.", "Berlin has many museums."]


def reranker():
    from sentence_transformers import CrossEncoder

    repo = "cross-encoder/ms-marco-MiniLM-L6-v2"
    served, own = Served(f"hf://{repo}"), CrossEncoder(repo)

    def rank(documents, **fields):
        body = {"model": "m", "query": QUESTION, "documents": documents, **fields}
        return served.http.post(f"{served.base_url}/rerank", json=body).json()

    found = [(each["index"], each["relevance_score"]) for each in rank(FACTS)["results"]]
    assert_same(found, [(each["corpus_id"], each["score"]) for each in own.rank(QUESTION, FACTS)])
    assert "at most 512" in rank([LONG])["error"]["message"]
    (cut,) = rank([LONG], truncate=True)["results"]
    assert_same([cut["relevance_score"]], own.predict([(QUESTION, LONG)]))
    late = "Bananas aren't blue, Mr. Über. " * 60 + FACTS[1]
    first, best = (rank([late], max_chunks_per_doc=n)["results"][0] for n in (1, 5))
    assert_same([first["relevance_score"]], own.predict([(QUESTION, late)]))
    assert best["relevance_score"] > first["relevance_score"]
    wanted = own.predict([(QUESTION, each) for each in FACTS])
    assert_same(served.invoke({"text": QUESTION, "text_pair": FACTS}), wanted)


def questions():
    repo = "distilbert/distilbert-base-cased-distilled-squad"
    served, context = Served(f"hf://{repo}"), " ".join(FACTS)
    tokens = transformers.AutoTokenizer.from_pretrained(repo)(
        QUESTION, context, return_tensors="pt"
    )
    own = transformers.AutoModelForQuestionAnswering.from_pretrained(repo)(**tokens)
    start, end = (each[0].softmax(0).max(0) for each in (own.start_logits, own.end_logits))
    short, long = served.invoke({"question": QUESTION, "context": [context, LONG + context]})
    assert short["start"] == tokens.token_to_chars(int(start.indices)).start
    assert short["end"] == tokens.token_to_chars(int(end.indices)).end
    assert abs(short["score"] - start.values * end.values) < 1e-3
    assert short["answer"] == long["answer"] == "3,520,031"


def translation():
    repo = "google-t5/t5-small"
    served, tokenizer = Served(f"hf://{repo}"), transformers.AutoTokenizer.from_pretrained(repo)
    text = f"translate English to German: {' '.join(FACTS)} {QUESTION}"
    own = transformers.AutoModelForSeq2SeqLM.from_pretrained(repo)
    (tokens,) = own.generate(**tokenizer(text, return_tensors="pt"), max_new_tokens=99)
    assert len(tokens) > 21  # The library's default would cut it.
    wanted = tokenizer.decode(tokens, skip_special_tokens=True)
    assert served.invoke([text]) == [{"generated_text": wanted, "finish_reason": "stop"}]
    assert served.invoke([text], max_new_tokens=2)[0]["finish_reason"] == "length"
    served.refuses([LONG], "at most 512")


def image_embeddings():
    repo, image = "facebook/dinov2-small", Image.radial_gradient("L")
    served, own = Served(f"hf://{repo}"), pipeline("image-feature-extraction", repo)
    file, wanted = as_file(image, "PNG"), own(image, pool=True)
    assert_same(served.invoke([as_base64(file)]), wanted)
    assert_same(client.models.predict("m", {"image": [file]})["embedding"], wanted)


def rag():
    """Runs the guide's own code."""
    search = Served("hf://sentence-transformers/all-MiniLM-L6-v2", name="search")
    talk = Served("hf://HuggingFaceTB/SmolLM2-135M-Instruct", name="chat")
    os.environ["OPENAI_API_KEY"] = f"{search.service.token()},{talk.service.token()}"
    os.environ["OPENAI_API_BASE"] = talk.base_url
    guide = (Path(__file__).parents[2] / "docs/serving/language-model.md").read_text()
    blocks = [each.partition("```")[0] for each in guide.split("```python\n")[1:]]
    langchain, llama_index = blocks[1:]
    for code in (langchain, llama_index):
        names = {"text": "Bananas are a yellow fruit. " * 60 + "\n\n" + FACTS[1]}
        names["question"] = QUESTION
        exec(code, names)
        assert "3,520,031" in str(names["answer"]), names["answer"]


def more_tasks():
    """Tiny models with random weights, whose task Grampus finds by itself."""
    torch.manual_seed(0)
    words = "[PAD] [UNK] [SEP] [CLS] [MASK] a fine film dull word".split()
    tokenizer = transformers.BertTokenizer(vocab={word: n for n, word in enumerate(words)})
    tokenizer.model_input_names = ["input_ids", "attention_mask"]
    small = {"hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
    small |= {"intermediate_size": 16}
    text, vision = small | {"vocab_size": 16}, small | {"image_size": 32, "patch_size": 16}
    square = {"size": {"height": 32, "width": 32}}
    image = Image.radial_gradient("L").resize((64, 64)).convert("RGB")
    row = {"image": [as_file(image, "PNG")]}

    def load(name, *parts, **options):
        for each in parts:
            each.save_pretrained(name)
        client.models.add(name, name, **options)
        return client.models.load(name).predict

    cropper = transformers.CLIPImageProcessor(size=32, crop_size=32)
    clip = transformers.CLIPModel(transformers.CLIPConfig(text_config=text, vision_config=vision))
    predict, labels = load("clip", clip, cropper, tokenizer), {"candidate_labels": ["film", "a"]}
    wanted = pipeline("zero-shot-image-classification", "clip")(image, **labels)
    assert_same(predict(row, params=labels)["predict"], [wanted])
    wanted = clip.get_image_features(**cropper(image, return_tensors="pt")).pooler_output
    assert_same(load("clip", task="image-feature-extraction")(row)["embedding"], wanted.tolist())

    config = transformers.OwlViTConfig(text_config=text, vision_config=vision, projection_dim=16)
    parts = (
        transformers.OwlViTForObjectDetection(config),
        transformers.OwlViTImageProcessor(**square),
    )
    task, params = "zero-shot-object-detection", labels | {"threshold": 0.0}
    found = load("owl", *parts, tokenizer)(row, params=params)
    assert_same(found["predict"], [pipeline(task, "owl")(image, **params)])

    layers = {"depths": [1] * 4, "hidden_sizes": [8] * 4, "num_attention_heads": [1] * 4}
    model = transformers.SegformerForSemanticSegmentation(transformers.SegformerConfig(**layers))
    (found,) = load("parts", model, transformers.SegformerImageProcessor(**square))(row)["predict"]
    masks = [
        as_file(each["mask"], "PNG") for each in pipeline("image-segmentation", "parts")(image)
    ]
    assert [each["mask"] for each in found] == [*map(as_base64, masks)]
    config = transformers.GLPNConfig(**layers, decoder_hidden_size=4, initializer_range=0.3)
    predict = load(
        "depth", transformers.GLPNForDepthEstimation(config), transformers.GLPNImageProcessor()
    )
    wanted = pipeline("depth-estimation", "depth")(image)["predicted_depth"].tolist()
    assert_same(predict(row)["predicted_depth"], [wanted])

    # Grampus knows nothing about these two pipelines.
    bert = transformers.BertModel(transformers.BertConfig(**text))
    found = load("tokens", bert, tokenizer, task="feature-extraction")({"text": ["a film"]})
    assert_same(found["predict"], [pipeline("feature-extraction", "tokens")("a film")])
    config = transformers.SamConfig(
        vision_config=vision | {"mlp_dim": 16, "window_size": 2},
        prompt_encoder_config={"image_size": 32},
    )
    padder = transformers.SamImageProcessor(size={"longest_edge": 32}, pad_size=square["size"])
    predict = load("sam", transformers.SamModel(config), padder, task="mask-generation")
    params = {"points_per_crop": 2, "pred_iou_thresh": 0.0, "stability_score_thresh": 0.0}
    wanted = [
        each.tolist() for each in pipeline("mask-generation", "sam")(image, **params)["masks"]
    ]
    assert wanted
    assert_same(predict(row, params=params)["masks"], [wanted])

    quiet = {"noise_scale": 0.0, "noise_scale_duration": 0.0}
    config = transformers.VitsConfig(**text, **quiet, flow_size=8, upsample_initial_channel=16)
    found = load("voice", transformers.VitsModel(config), tokenizer)({"text": ["a film"]})
    assert_same(found["audio"], [pipeline("text-to-audio", "voice")("a film")["audio"]])

    few = {"max_new_tokens": 4}
    text |= {"bos_token_id": 3, "sep_token_id": 2, "initializer_range": 1.0}
    config = transformers.BlipConfig(text_config=text, vision_config=vision)
    model = transformers.BlipForConditionalGeneration(config).eval()
    processor = transformers.BlipProcessor(transformers.BlipImageProcessor(**square), tokenizer)
    found = load("caption", model, processor, task="image-to-text")(row, params=few)
    tokens = model.generate(**processor(image, return_tensors="pt"), **few)
    assert_same(found["generated_text"], tokenizer.decode(tokens, skip_special_tokens=True))

    model = transformers.BertForSequenceClassification(transformers.BertConfig(**text))
    tokenizer.save_pretrained("it-was-trained")
    tuned = save_with_adapter(model, "it-was-trained", task_type="SEQ_CLS")
    Path("lora").mkdir()
    for path in Path("it-was-trained").glob("adapter_*"):
        path.rename(f"lora/{path.name}")
    own = pipeline("text-classification", tuned.merge_and_unload(), tokenizer=tokenizer)
    found = load("lora", base_model="it-was-trained")({"text": TEXTS})
    assert_same(found["score"], [each["score"] for each in own(TEXTS)])

    tokenizer.add_special_tokens({"extra_special_tokens": ["<image>"]})
    config = transformers.LlavaConfig(
        text_config=transformers.LlamaConfig(**text),
        vision_config=transformers.CLIPVisionConfig(**vision),
        image_token_index=len(words),
    )
    processor = transformers.LlavaProcessor(
        cropper, tokenizer, patch_size=16, chat_template="<image> {{ messages[0].content[1].text }}"
    )
    model = transformers.LlavaForConditionalGeneration(config).eval()
    found = load("llava", model, processor)(row | {"text": ["a film"]}, params=few)
    inputs = processor(image, "<image> a film", return_tensors="pt")
    tokens = model.generate(**inputs, **few)[:, inputs.input_ids.shape[1] :]
    assert_same(found["generated_text"], tokenizer.decode(tokens, skip_special_tokens=True))

    tokenizer = transformers.NllbTokenizer(src_lang="deu_Latn")
    config = transformers.M2M100Config(
        vocab_size=len(tokenizer), d_model=16, encoder_layers=1, decoder_layers=1
    )
    predict = load("nllb", transformers.M2M100ForConditionalGeneration(config), tokenizer)
    with raises(ValueError, "needs the params"):
        predict({"text": ["a"]})
    with raises(ValueError, "knows no language"):
        predict({"text": ["a"]}, params={"src_lang": "eng_Latn", "tgt_lang": "fr"})
    assert predict({"text": ["a"]}, params=few | {"src_lang": "eng_Latn", "tgt_lang": "fra_Latn"})


if __name__ == "__main__":
    globals()[sys.argv[1]]()
