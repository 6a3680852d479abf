"""Reads a folder that transformers or sentence-transformers has saved, or that came from the hub.

No weights are loaded. The functions raise InvalidInput with place and reason.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from difflib import get_close_matches
from pathlib import Path
from typing import Any

import msgspec

from grampus.domain.definition.requirements import canonical_lines
from grampus.domain.huggingface import (
    ADAPTER_CONFIG,
    DESCRIPTION_PATH,
    EMBEDDINGS,
    IMAGE_EMBEDDINGS,
    QUESTIONS,
    RANKING,
    TASKS,
    TEXT_TO_TEXT,
    HuggingFaceModel,
    OtherInput,
    applied_adapters,
    find_adapters,
    has_adapter_weights,
    packages_for,
    signature_for,
)
from grampus.domain.model import ModelFormat
from grampus.domain.model_obstacles import MARKS, NEEDS_BASE, NEEDS_TASK
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.errors import InvalidInput, Problem
from grampus.sdk.models.formats.weight_files import choose_files, note_left_out
from grampus.sdk.models.model_files import SourceFile, display
from grampus.sdk.models.prepared import PreparedModel
from grampus.tasks.models.adapter_files import find_marks

_MAX_NAMES_SHOWN = 5
#: The files whose `auto_map` can name classes of the model's own code.
_CONFIGS = ("config.json", "tokenizer_config.json", "preprocessor_config.json")
#: These adapters bring their own classifier, whatever their base model was made for.
_ADAPTER_TASKS = {"SEQ_CLS": "text-classification", "TOKEN_CLS": "token-classification"}
#: These tags of the hub name a use, which models of several kinds can have.
_USES = (QUESTIONS, TEXT_TO_TEXT, "translation", "summarization")
_IMAGE_WRITERS = ("image-to-text", "image-text-to-text")
#: Only models that also read the layout of a page or a table have these settings.
_LAYOUT = {"max_2d_position_embeddings", "type_vocab_sizes", "max_xpath_tag_unit_embeddings"}
_SEES = {"image_processor", "image_processor_type", "image_mean"}
_TRUST = "If you trust it, add the model with --trust-remote-code"


class _Folder:
    """A model's files, which come from two folders if it is an adapter with a separate base."""

    def __init__(self, path: Path, files: Sequence[SourceFile]) -> None:
        self.path = path
        self._sources = {each.path: each.source for each in files if isinstance(each.source, Path)}

    def __truediv__(self, name: str) -> Path:
        return self._sources.get(name, self.path / name)


def from_huggingface(
    source: Path,
    files: Sequence[SourceFile],
    *,
    task: str | None = None,
    hub_task: str = "",
    trust_remote_code: bool = False,
    left_out: Sequence[str] | None = None,
) -> PreparedModel:
    """Returns the model that has these files. `task` is the user's choice, and `hub_task` what the
    hub says of the model. `left_out` are its files that weren't downloaded."""
    folder = _Folder(source, files)
    chosen = set(choose_files([each.path for each in files]))
    others = [each.path for each in files if each.path not in chosen]
    notes = [*note_left_out([*others, *(left_out or ())])]
    notes += _check_adapters(folder, chosen)
    if trust_remote_code:
        _check_code_is_here(folder)
    else:
        notes += _check_without_code(folder)
        chosen = {path for path in chosen if not path.endswith(".py")}
    _check_shards(folder, chosen)
    takes = None if task is None or task in TASKS else _find_input(folder, task)
    task = task or _find_task(folder, hub_task)
    if not task:
        notes.append(NEEDS_TASK)
    content = msgspec.json.encode(HuggingFaceModel(task, trust_remote_code, takes))
    kept = [each for each in files if each.path in chosen and each.path != DESCRIPTION_PATH]
    on_disk = {path: folder / path for path in chosen if (folder / path).is_file()}
    for mark in find_marks(on_disk, has_own_code=trust_remote_code):
        notes.append(MARKS[mark])
        if mark not in chosen:
            kept.append(SourceFile(mark, b"", 0))
    return PreparedModel(
        ModelFormat.HUGGINGFACE, (*kept, SourceFile(DESCRIPTION_PATH, content, len(content))),
        DESCRIPTION_PATH, signature_for(task, takes),
        canonical_lines(packages_for(task, chosen, takes)), notes=tuple(notes),
    )  # fmt: skip


def _find_input(folder: _Folder, task: str) -> OtherInput:
    """Returns what a pipeline outside `TASKS` takes. Only a replica can tell whether it exists."""
    processor = _read_processor(folder)
    is_mistake = not task or task in _USES or get_close_matches(task, TASKS, cutoff=0.9)
    if is_mistake or (processor and not processor.keys() & _SEES):
        text = f"is not a task that Grampus serves{did_you_mean(task, list(TASKS))}"
        allowed = f"{', '.join(TASKS)}, or another pipeline that takes one text or image"
        raise InvalidInput([Problem(text, None, None, "task", task, allowed)])
    return "image" if processor else "text"


def _read_processor(folder: _Folder) -> dict[str, Any]:
    older = read_json(folder / "preprocessor_config.json", dict)
    return {**older, **read_json(folder / "processor_config.json", dict)}


def _find_task(folder: _Folder, hub_task: str) -> str:
    kind = read_json(folder / "config_sentence_transformers.json", dict).get("model_type")
    adapter = read_json(folder / ADAPTER_CONFIG, dict)
    adapter_task = _ADAPTER_TASKS.get(str(adapter.get("task_type")), "")
    if (folder / "modules.json").is_file() and kind in (None, "SentenceTransformer"):
        # An adapter that was saved apart from these modules has its own classifier instead.
        is_own = (folder.path / "modules.json").is_file()
        return EMBEDDINGS if is_own else adapter_task or EMBEDDINGS
    if hub_task in _IMAGE_WRITERS:
        return _find_image_writer(folder, hub_task)
    if hub_task in TASKS and hub_task not in _USES:
        return hub_task
    if kind:
        return RANKING if kind == "CrossEncoder" else ""
    if hub_task and hub_task not in (*_USES, "text-to-speech"):
        return ""
    config = read_json(folder / "config.json", dict)
    classes = [str(each) for each in config.get("architectures") or ()]
    if adapter.get("task_type") == "QUESTION_ANS":
        return QUESTIONS
    for name, task in TASKS.items():
        if any(each.endswith(task.classes) for each in classes):
            if hub_task == "text-to-speech" and name != "text-to-audio":
                return ""
            return adapter_task if adapter_task and task.takes == "text" else name
    return adapter_task or _find_by_parts(folder, config, "".join(classes[:1]))


def _find_by_parts(folder: _Folder, config: dict[str, Any], name: str) -> str:
    """Returns the task of a model whose class, `name`, exists for several kinds of input."""
    processor = _read_processor(folder)
    writes = name.endswith(("ForConditionalGeneration", "MTModel", "EncoderDecoderModel"))
    if processor.keys() & _SEES:
        if writes:
            return _find_image_writer(folder, "")
        return IMAGE_EMBEDDINGS if name.endswith("Model") else ""
    if processor or config.keys() & _LAYOUT:
        return ""
    if name.endswith("ForQuestionAnswering"):
        return QUESTIONS
    return TEXT_TO_TEXT if writes and config.get("is_encoder_decoder") else ""


def _find_image_writer(folder: _Folder, hub_task: str) -> str:
    """Without a chat template, Grampus can't know what prompt a model expects."""
    if any((folder / f"chat_template.{suffix}").is_file() for suffix in ("jinja", "json")):
        return "image-text-to-text"
    encoder = read_json(folder / "config.json", dict).get("encoder")
    return hub_task if hub_task == "image-to-text" and "donut" not in str(encoder) else ""


def _own_classes(folder: _Folder) -> Iterator[str]:
    """Yields the classes that the model's configuration takes from its own code."""
    for name in _CONFIGS:
        mapping = read_json(folder / name, dict).get("auto_map") or {}
        for value in mapping.values() if isinstance(mapping, dict) else [mapping]:
            yield from filter(None, value if isinstance(value, list) else [value])


def _check_without_code(folder: _Folder) -> list[str]:
    """Returns a note if the model has code. transformers has built many such models in since."""
    for module in read_json(folder / "modules.json", list):
        kind = str(module.get("type") if isinstance(module, dict) else module)
        if not kind.startswith("sentence_transformers."):
            text = f"runs its own code ({kind}). {_TRUST}"
            raise InvalidInput([Problem(text, display(folder / "modules.json"))])
    if not any(_own_classes(folder)):
        return []
    return [
        "left out the model's own code, so it works only if transformers knows its architecture."
        f" {_TRUST}"
    ]


def _check_code_is_here(folder: _Folder) -> None:
    for name in map(str, _own_classes(folder)):
        if "--" in name:
            repository = name.partition("--")[0]
            text = (
                f"loads code from {repository}, which workers can't download: copy those files into"
                f" the model's folder, remove `{repository}--` from `auto_map`, and add the folder"
            )
            raise InvalidInput([Problem(text, display(folder.path))])


def _check_adapters(folder: _Folder, chosen: set[str]) -> list[str]:
    """Refuses an adapter that can't be applied. Returns notes on what happens to the others."""
    applied = applied_adapters(chosen)
    for each in applied:
        place = display(folder / each / ADAPTER_CONFIG)
        read_json(folder / each / ADAPTER_CONFIG, dict)
        if not has_adapter_weights(each, chosen):
            text = (
                "describes an adapter, but adapter_model.safetensors is missing: save the adapter"
                " again. If it is already merged into the model, add a folder without this file"
            )
            raise InvalidInput([Problem(text, place)])
        if f"{each}config.json" not in chosen:
            raise InvalidInput([Problem(NEEDS_BASE, place)])
    notes = [
        "the adapter is applied on top of the weights next to it. If you have already merged it"
        f" into them, add a folder without {each}{ADAPTER_CONFIG}"
        for each in applied
    ]
    if others := [each for each in find_adapters(chosen) if each not in applied]:
        notes.append(
            f"transformers doesn't apply adapters in subfolders ({_listed(others)}). To serve one,"
            " move its files next to config.json"
        )
    return notes


def _check_shards(folder: _Folder, chosen: set[str]) -> None:
    """Refuses weights that were saved or copied only in part."""
    for index in sorted(path for path in chosen if path.endswith(".index.json")):
        shards = set(read_json(folder / index, dict).get("weight_map", {}).values())
        beside = index.rpartition("/")[0]
        if missing := sorted(s for s in shards if f"{beside}/{s}".lstrip("/") not in chosen):
            text = f"names weights that are missing: {_listed(missing)}"
            raise InvalidInput([Problem(text, display(folder / index))])


def read_json(path: Path, kind: type[Any]) -> Any:
    """Returns the content of a JSON file, which is empty if there is no such file."""
    try:
        # Python's own module, because transformers writes `Infinity` and `NaN`.
        found = json.loads(path.read_bytes()) if path.is_file() else kind()
    except (OSError, ValueError) as error:
        raise InvalidInput([Problem(f"cannot be read as JSON: {error}", display(path))]) from error
    if not isinstance(found, kind):
        raise InvalidInput([Problem("is not what the library saves there", display(path))])
    return found


def _listed(paths: Sequence[str]) -> str:
    more = len(paths) - _MAX_NAMES_SHOWN
    return ", ".join(paths[:_MAX_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
