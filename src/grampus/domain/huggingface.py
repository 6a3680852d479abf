"""What a version of a Hugging Face model records: its task, and where it came from.

Released clients and workers refuse a manifest with a new field, so this is a file of the version.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Literal, NamedTuple

from msgspec import Struct

from grampus.domain.model import Signature, Tensor

#: Path of the `HuggingFaceModel` among the files of a version, as JSON. It is the version's entry.
DESCRIPTION_PATH = "grampus/huggingface.json"
#: The task of a model that sentence-transformers opens. The others are pipelines of transformers.
EMBEDDINGS = "embeddings"
EMBEDDING_OUTPUT = "embedding"
GENERATION = "text-generation"
#: The oldest version of `transformers serve` that replicas are known to work with.
CHAT_SINCE = "5.27"
CHAT_LIBRARY = f"transformers[serving]>={CHAT_SINCE}"


class HuggingFaceModel(Struct, frozen=True, omit_defaults=True):
    #: A key of `TASKS`, or "" if only a program of the user can serve the model.
    task: str
    #: Whether the libraries may run the Python files of the model.
    trust_remote_code: bool = False


class ModelTask(NamedTuple):
    takes: Literal["text", "image", "audio"]
    #: How the names of the classes in `architectures` of `config.json` end.
    classes: tuple[str, ...]


#: Keyed by the task names of transformers. A model gets the first task whose classes match.
TASKS = {
    EMBEDDINGS: ModelTask("text", ()),
    "text-classification": ModelTask("text", ("ForSequenceClassification",)),
    "token-classification": ModelTask("text", ("ForTokenClassification",)),
    "zero-shot-classification": ModelTask("text", ()),
    "fill-mask": ModelTask("text", ("ForMaskedLM",)),
    GENERATION: ModelTask("text", ("ForCausalLM", "LMHeadModel")),
    "image-classification": ModelTask("image", ("ForImageClassification",)),
    "object-detection": ModelTask("image", ("ForObjectDetection",)),
    "automatic-speech-recognition": ModelTask(
        "audio", ("ForCTC", "WhisperForConditionalGeneration")
    ),
    "audio-classification": ModelTask("audio", ("ForAudioClassification",)),
}
_PACKAGES = {
    "text": (),
    # Many models take their backbone from timm.
    "image": ("pillow", "timm", "torchvision"),
    "audio": ("soundfile", "soxr"),
}


def signature_for(task: str) -> Signature | None:
    """Returns the signature of a task. The outputs of a pipeline depend on its params."""
    if task not in TASKS:
        return None
    outputs = (Tensor(EMBEDDING_OUTPUT, "FP32", (-1, -1)),) if task == EMBEDDINGS else ()
    return Signature((Tensor(TASKS[task].takes, "BYTES", (-1,)),), outputs)


def packages_for(task: str, paths: Collection[str] = ()) -> tuple[str, ...]:
    """Returns the requirements of a model with these files, if its user has named none."""
    if task not in TASKS:
        return ()
    libraries = {EMBEDDINGS: "sentence-transformers>=5", GENERATION: CHAT_LIBRARY}
    found = (libraries.get(task, "transformers>=5"), "torch", *_PACKAGES[TASKS[task].takes])
    if "tokenizer.json" not in paths and any(path.endswith(".model") for path in paths):
        return (*found, "protobuf", "sentencepiece")  # They convert the tokenizer.
    return found
