"""Refuses a model whose answers depend on weights that its files lack.

transformers fills those with random numbers, and only logs it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

from grampus.tasks.failure import TaskFailure

#: How much rounding may change a vector between two runs, relative to its largest number.
_TOLERANCE = 1e-3


@contextmanager
def refuse_random_weights(model: Any, load_again: Callable[[], Any]) -> Iterator[None]:
    """Raises TaskFailure if the block runs a layer whose weights differ with each load."""
    refuse_idle_adapter(model)
    suspects, used = _find_unloaded(model), set[str]()

    def note(name: str, *_: object) -> None:
        used.add(name)

    with ExitStack() as hooks:
        for name, layer in suspects.items():
            hooks.enter_context(layer.register_forward_pre_hook(partial(note, name)))
        yield
    # Some weights, such as those of positions, are computed rather than stored.
    again = dict(load_again().named_modules()) if used else {}
    for name in sorted(used):
        if not suspects[name].weight.cpu().equal(again[name].weight.cpu()):
            raise _refusal(name)


def refuse_random_outputs(
    model: Any, load_again: Callable[[], Any], compute: Callable[[Any], Any]
) -> None:
    """Raises TaskFailure if a second load gives other outputs. It doesn't matter which layers run:
    BERT's pooler often lacks its weights, but its result is not used."""
    refuse_idle_adapter(model)
    suspects = [
        name
        for _, part in model.named_modules()
        if hasattr(part, "base_model_prefix")  # Only transformers marks what it has loaded.
        for name in _find_unloaded(part)
    ]
    if suspects:
        first, second = compute(model), compute(load_again())
        if not abs(first - second).max() <= _TOLERANCE * abs(first).max():
            raise _refusal(suspects[0])


def refuse_idle_adapter(model: Any) -> None:
    """Raises TaskFailure if a LoRA adapter still has the zeros that it starts with."""
    layers = [layer for name, layer in model.named_modules() if ".lora_B." in name]
    if layers and not any(each.weight.is_meta or each.weight.any() for each in layers):
        raise TaskFailure(
            "the adapter changes nothing: it is untrained, or its weights belong to another base"
            " model. Add it with the model that it was trained on"
        )


def _refusal(name: str) -> TaskFailure:
    return TaskFailure(
        f"the model's files have no weights for `{name}`, so its answers would be random."
        " Save the whole trained model (with an adapter, the result of"
        " `model.merge_and_unload()`) into a new folder, or choose another --task"
    )


def _find_unloaded(model: Any) -> dict[str, Any]:
    """Returns the layers whose weights lack the mark that transformers gives to loaded ones."""
    if getattr(model, "is_quantized", False):  # Quantizing replaces the weights.
        return {}
    layers = {
        name: layer
        for name, layer in model.named_modules()
        if getattr(getattr(layer, "weight", None), "is_leaf", False) and not layer.weight.is_meta
    }
    return {
        name: layer
        for name, layer in layers.items()
        if not getattr(layer.weight, "_is_hf_initialized", False)
    }
