"""Uses a function or class of the user as a model.

A function gets the inputs as keyword arguments, and returns an array or several by name. A class is
instantiated once, with the folder of its files if it needs an argument. It has `predict`, and for
incremental updates `update(data)` and `save(folder)`.
"""

from __future__ import annotations

import asyncio
import importlib
import inspect
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from grampus.domain.model import Signature
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.file_inputs import read_file_inputs
from grampus.tasks.models.model import Model, ModelFolder
from grampus.tasks.models.tensors import Array, as_outputs
from grampus.tasks.wrong_input import WrongInput


class CallableModel(Model):
    def __init__(self, version: ModelFolder) -> None:
        self._entry = version.manifest.entry
        found = _import(self._entry)
        self._object: Any = _make(found, version.files) if inspect.isclass(found) else found
        predict: Any = getattr(self._object, "predict", self._object)
        if not callable(predict):
            raise TaskFailure(f"{self._entry} is neither a function nor a class with `predict`")
        self._predict: Callable[..., object] = predict
        self._parameters = _parameters(self._predict)
        if inspect.isfunction(predict) and "self" in getattr(self._parameters, "parameters", ()):
            raise TaskFailure(
                f"{self._entry} is a method, which needs an object: register the class instead"
            )
        self.signature: Signature | None = version.manifest.signature
        self.file_inputs = read_file_inputs(version.files)
        self._loop: asyncio.AbstractEventLoop | None = None

    @property
    def upload_inputs(self) -> Sequence[str]:
        return super().upload_inputs if self.signature is not None else self.input_names(())

    def input_names(self, columns: Sequence[str]) -> Sequence[str]:
        known = self._parameters.parameters.values() if self._parameters is not None else ()
        if not known or any(each.kind is each.VAR_KEYWORD for each in known):
            return columns
        return [each.name for each in known if each.default is each.empty or each.name in columns]

    def predict(self, inputs: Mapping[str, Array]) -> dict[str, Array]:
        if self._parameters is not None:
            try:
                self._parameters.bind(**inputs)
            except TypeError as error:
                raise WrongInput(f"{self._entry}{self._parameters}: {error}") from None
        result = self._predict(**inputs)
        if inspect.iscoroutine(result):
            result = asyncio.run_coroutine_threadsafe(result, self._own_loop()).result()
        return as_outputs(result, self.signature)

    def _own_loop(self) -> asyncio.AbstractEventLoop:
        """Returns the loop for an `async def`. It stays the same, because clients that the function
        keeps are bound to it, and has a thread of its own, because the caller may run a loop."""
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            threading.Thread(target=self._loop.run_forever, name="model-loop", daemon=True).start()
        return self._loop

    def learn(self, data: Mapping[str, Array]) -> None:
        for name in ("update", "save"):
            if not callable(getattr(self._object, name, None)):
                raise TaskFailure(
                    f"{self._entry} cannot be updated: it has to be a class with the methods"
                    f" `update(data)` and `save(folder)`, and has no `{name}`"
                )
        self._object.update(dict(data))

    def save(self, files: Path) -> None:
        self._object.save(files)


def _import(entry: str) -> Any:
    """Imports and returns the object that `entry` names as `module:name`."""
    module_name, _, name = entry.partition(":")
    found: Any = importlib.import_module(module_name)
    for part in name.split("."):
        if not hasattr(found, part):
            raise TaskFailure(f"the module {module_name} has no {name!r}")
        found = getattr(found, part)
    # `@task` and other decorators keep the plain function there.
    return inspect.unwrap(found) if callable(found) and not inspect.isclass(found) else found


def _make(kind: type, files: Path) -> object:
    """Returns an instance of `kind`. A class that needs an argument gets the folder `files`."""
    try:
        inspect.signature(kind).bind()
    except TypeError:
        return kind(files)
    except ValueError:  # A class in C has no signature.
        pass
    return kind()


def _parameters(function: Callable[..., object]) -> inspect.Signature | None:
    try:
        return inspect.signature(function)
    except ValueError:
        return None
