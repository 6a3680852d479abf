"""What a version of a Hugging Face model records: its task, and where it came from.

Released clients and workers refuse a manifest with a new field, so this is a file of the version.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Literal, NamedTuple

from msgspec import Struct

from grampus.domain.model import Manifest, ModelFormat, Signature, Tensor

#: Path of the `HuggingFaceModel` among the files of a version, as JSON. It is the version's entry.
DESCRIPTION_PATH = "grampus/huggingface.json"
#: sentence-transformers opens these models and rerankers, and transformers all others.
EMBEDDINGS = "embeddings"
EMBEDDING_OUTPUT = "embedding"
GENERATION = "text-generation"
RANKING, QUESTIONS, TEXT_TO_TEXT = "text-ranking", "question-answering", "text2text-generation"
IMAGE_EMBEDDINGS = "image-feature-extraction"
#: The oldest version of `transformers serve` that replicas are known to work with.
CHAT_SINCE = "5.27"
CHAT_LIBRARY = f"transformers[serving]>={CHAT_SINCE}"
#: The second input of a reranker, and the optional one of a text classifier.
TEXT_PAIR = "text_pair"
ADAPTER_CONFIG = "adapter_config.json"
_ADAPTER_WEIGHTS = ("adapter_model.safetensors", "adapter_model.bin")
_AUDIO_LIBRARY = "av>=14"
OtherInput = Literal["text", "image"] | None


class HuggingFaceModel(Struct, frozen=True, omit_defaults=True):
    #: The name of a pipeline or a key of `TASKS`, or "" if Grampus can't serve the model.
    task: str
    #: Whether the libraries may run the Python files of the model.
    trust_remote_code: bool = False
    #: The input of a pipeline that isn't in `TASKS`.
    takes: OtherInput = None


class ModelTask(NamedTuple):
    takes: Literal["text", "image", "audio"]
    #: How the names of the classes in `architectures` of `config.json` end.
    classes: tuple[str, ...]
    #: The names of the inputs, if there are two.
    pair: tuple[str, ...] = ()
    #: The class that opens the model, if no pipeline does.
    auto_class: str = ""

    @property
    def inputs(self) -> tuple[str, ...]:
        return self.pair or (self.takes,)


#: The tasks that Grampus recognizes, by their names in transformers.
#: A model gets the first task whose classes match.
TASKS = {
    EMBEDDINGS: ModelTask("text", ()),
    "text-classification": ModelTask("text", ("ForSequenceClassification",)),
    "token-classification": ModelTask("text", ("ForTokenClassification",)),
    "zero-shot-classification": ModelTask("text", ()),
    "fill-mask": ModelTask("text", ("ForMaskedLM",)),
    GENERATION: ModelTask("text", ("ForCausalLM", "LMHeadModel")),
    "image-classification": ModelTask("image", ("ForImageClassification",)),
    "zero-shot-object-detection": ModelTask(
        "image", tuple(f"{name}ForObjectDetection" for name in ("OwlViT", "Owlv2", "GroundingDino"))
    ),
    "object-detection": ModelTask("image", ("ForObjectDetection",)),
    "automatic-speech-recognition": ModelTask(
        "audio", ("ForCTC", "WhisperForConditionalGeneration")
    ),
    "audio-classification": ModelTask("audio", ("ForAudioClassification",)),
    RANKING: ModelTask("text", (), ("text", TEXT_PAIR)),
    QUESTIONS: ModelTask("text", (), ("question", "context"), "AutoModelForQuestionAnswering"),
    TEXT_TO_TEXT: ModelTask("text", (), (), "AutoModelForSeq2SeqLM"),
    IMAGE_EMBEDDINGS: ModelTask("image", (), (), "AutoModel"),
    "image-to-text": ModelTask("image", (), (), "AutoModelForImageTextToText"),
    "image-text-to-text": ModelTask("image", (), ("image", "text"), "AutoModelForImageTextToText"),
    "zero-shot-image-classification": ModelTask("image", ("CLIPModel", "SiglipModel")),
    "image-segmentation": ModelTask("image", ("Segmentation",)),
    "depth-estimation": ModelTask("image", ("ForDepthEstimation",)),
    "text-to-audio": ModelTask("text", ("VitsModel",)),
}
_PACKAGES = {
    "text": (),
    # Many models take their backbone from timm.
    "image": ("pillow", "timm", "torchvision"),
    # Workers of 0.3.0 decode with the other two.
    "audio": (_AUDIO_LIBRARY, "soundfile", "soxr"),
}


def describe_task(task: str, takes: OtherInput = None) -> ModelTask:
    return ModelTask(takes, ()) if takes else TASKS[task]


def signature_for(task: str, takes: OtherInput = None) -> Signature | None:
    """Returns the signature of a task. The outputs of a pipeline depend on its params."""
    if task not in TASKS and not takes:
        return None
    inputs = tuple(Tensor(name, "BYTES", (-1,)) for name in describe_task(task, takes).inputs)
    vectors = Tensor(EMBEDDING_OUTPUT, "FP32", (-1, -1))
    return Signature(inputs, (vectors,) if task in (EMBEDDINGS, IMAGE_EMBEDDINGS) else ())


def packages_for(
    task: str, paths: Collection[str] = (), takes: OtherInput = None
) -> tuple[str, ...]:
    """Returns the requirements of a model with these files, if its user has named none."""
    if task not in TASKS and not takes:
        return ()
    libraries = {
        EMBEDDINGS: "sentence-transformers>=5",
        RANKING: "sentence-transformers>=6",
        GENERATION: CHAT_LIBRARY,
    }
    decoders = _PACKAGES[describe_task(task, takes).takes]
    found = (libraries.get(task, "transformers>=5"), "torch", *decoders)
    if applied_adapters(paths):
        found = (*found, "peft")
    if "tokenizer.json" not in paths and any(path.endswith((".model", ".spm")) for path in paths):
        return (*found, "protobuf", "sentencepiece")  # They convert the tokenizer.
    return found


def with_audio_library(manifest: Manifest) -> tuple[str, ...]:
    """Returns the requirements of a version. Audio models that 0.3.0 added lack the decoder."""
    lines = manifest.requires
    names = {re.split(r"[^\w.-]", line, maxsplit=1)[0] for line in lines}
    is_old = manifest.format is ModelFormat.HUGGINGFACE and "soundfile" in names
    is_closed = any("--hash" in line or line == "--no-index" for line in lines)
    return (*lines, _AUDIO_LIBRARY) if is_old and "av" not in names and not is_closed else lines


def find_adapters(paths: Collection[str]) -> list[str]:
    """Returns the folders that have an adapter, as the prefixes of their paths."""
    configs = (path for path in paths if path.rpartition("/")[2] == ADAPTER_CONFIG)
    return sorted(path.removesuffix(ADAPTER_CONFIG) for path in configs)


def applied_adapters(paths: Collection[str]) -> list[str]:
    """Returns the adapters that the libraries apply by themselves: those in the model's folder, and
    in that of a module of sentence-transformers."""
    return [
        folder
        for folder in find_adapters(paths)
        if not folder or ("modules.json" in paths and f"{folder}config.json" in paths)
    ]


def has_adapter_weights(folder: str, paths: Collection[str]) -> bool:
    return any(folder + name in paths for name in _ADAPTER_WEIGHTS)


def describe_lost_adapter(manifest: Manifest) -> str:
    """Returns the end of a sentence about a version whose adapter 0.3.0 left out, or ""."""
    paths = {file.path for file in manifest.files}
    for folder in find_adapters(paths) if manifest.format is ModelFormat.HUGGINGFACE else ():
        if not has_adapter_weights(folder, paths):
            return (
                f"was stored without the weights of its adapter ({folder}{ADAPTER_CONFIG}), so it"
                " has only the base model. Add it again from its original folder or address"
            )
    return ""
