"""What a version of a Hugging Face model records: its task, and where it came from.

Released clients and workers refuse a manifest with a new field, so this is a file of the version.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from msgspec import Struct

#: Path of the `HuggingFaceModel` among the files of a version, as JSON. It is the version's entry.
DESCRIPTION_PATH = "grampus/huggingface.json"
#: The task of a model that sentence-transformers opens. The others are pipelines of transformers.
EMBEDDINGS = "embeddings"


class HuggingFaceModel(Struct, frozen=True, omit_defaults=True):
    #: A key of `TASKS`, or "" if only a program of the user can serve the model.
    task: str
    #: Whether the libraries may run the Python files of the model.
    trust_remote_code: bool = False


class ModelTask(NamedTuple):
    takes: Literal["text", "image", "audio"]
    #: How the names of the classes in `architectures` of `config.json` end.
    classes: tuple[str, ...]


#: By the names that transformers uses. The first task whose classes match is that of a model.
TASKS = {
    EMBEDDINGS: ModelTask("text", ()),
    "text-classification": ModelTask("text", ("ForSequenceClassification",)),
    "token-classification": ModelTask("text", ("ForTokenClassification",)),
    "zero-shot-classification": ModelTask("text", ()),
    "fill-mask": ModelTask("text", ("ForMaskedLM",)),
    "text-generation": ModelTask("text", ("ForCausalLM", "LMHeadModel")),
    "image-classification": ModelTask("image", ("ForImageClassification",)),
    "object-detection": ModelTask("image", ("ForObjectDetection",)),
    "automatic-speech-recognition": ModelTask(
        "audio", ("ForCTC", "WhisperForConditionalGeneration")
    ),
    "audio-classification": ModelTask("audio", ("ForAudioClassification",)),
}
_PACKAGES = {
    "text": (),
    "image": ("pillow", "torchvision"),
    "audio": ("soundfile", "soxr"),
}


def packages_for(task: str) -> tuple[str, ...]:
    """Returns the requirements of a model whose user has named none."""
    if task not in TASKS:
        return ()
    library = "sentence-transformers>=5" if task == EMBEDDINGS else "transformers>=5"
    return (library, "torch", *_PACKAGES[TASKS[task].takes])
