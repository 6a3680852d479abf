"""Finds the service, model or interpreter that the target of a request names.

This module does no I/O.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import NamedTuple

from grampus.domain.service import WORKBENCH, service_path

#: Name, or prefix before a dot, of the workflows of interpreters.
INTERPRETER = "grampus.interpreter"
LOGIN = b"/login"
_KERNEL = re.compile(rb"/workbench/api/kernels/([0-9A-Fa-f-]{36})(?=[/?]|\Z)")
_PORT = re.compile(rb"/workbench/ports/([0-9a-f-]{36})/([1-9][0-9]{0,4})(?=[/?]|\Z)")
#: Paths of the Open Inference Protocol. The name of a model is that of its service.
_MODEL = re.compile(
    rb"/v2/models/([A-Za-z0-9][A-Za-z0-9_-]*)(?:/versions/([0-9]{1,9}))?(?=[/?]|\Z)"
)
_INFERENCE = re.compile(rb"/v2(?=[/?]|\Z)")
_WORKBENCH = re.compile(rb"/workbench(?=[/?]|\Z)")
#: Paths of services with names that users can choose. Services of Grampus have a dot in their name,
#: and other paths. `_port-` is OPENED_PORT.
_SERVICE = re.compile(rb"/services/((?:_port-)?[A-Za-z0-9][A-Za-z0-9_-]*)(?=[/?]|\Z)")
_ABSOLUTE = re.compile(rb"https?://[^/?#]*", re.IGNORECASE)


class Place(NamedTuple):
    """The endpoints that a request is for: those of a service, or one interpreter."""

    #: Name of the service.
    service: str
    #: Path at which the gateway serves it, without a slash at the end; b"" for paths that are the
    #: same at the gateway and at the service.
    prefix: bytes
    #: Id of the interpreter, or "". If no such interpreter answers, the service gets the request.
    interpreter: str = ""
    #: Only replicas with this version of a model get the request; None if all do.
    model: int | None = None
    #: For the link to a page that the interpreter serves: its port.
    port: int = 0


_NOTEBOOKS = Place(WORKBENCH, service_path(WORKBENCH).encode())


def origin_form(target: bytes) -> bytes:
    """Returns the target without scheme and host. Programs that use the gateway as a forward proxy
    send them."""
    if target.startswith(b"/"):
        return target
    if found := _ABSOLUTE.match(target):
        rest = target[found.end() :]
        return rest if rest.startswith(b"/") else b"/" + rest
    return target


def find_place(target: bytes) -> Place | None:
    """Returns the place of a target in origin form, or None if the gateway serves nothing there.

    The path is not decoded and not normalized: the same bytes that choose the service reach it."""
    if found := _SERVICE.match(target):
        return _place_of(found[1])
    if found := _MODEL.match(target):
        return _model_place(found[1], found[2])
    if _WORKBENCH.match(target):
        if found := _PORT.match(target):
            return Place(WORKBENCH, found[0], found[1].decode(), port=int(found[2]))
        found = _KERNEL.match(target)
        return _NOTEBOOKS._replace(interpreter=found[1].decode().lower()) if found else _NOTEBOOKS
    return None


@lru_cache(maxsize=1024)
def _place_of(name: bytes) -> Place:
    service = name.decode("ascii")
    return Place(service, service_path(service).encode())


@lru_cache(maxsize=1024)
def _model_place(name: bytes, version: bytes | None) -> Place:
    return Place(name.decode("ascii"), b"", model=None if version is None else int(version))


def is_inference(target: bytes) -> bool:
    """Returns True for all paths of the Open Inference Protocol."""
    return _INFERENCE.match(target) is not None


def missing_slash(target: bytes, place: Place) -> bytes | None:
    """Returns where to redirect a request for the prefix itself, or None for all others. Without
    the slash, relative links of a page would lead elsewhere."""
    rest = target[len(place.prefix) :]
    return None if rest.startswith(b"/") else place.prefix + b"/" + rest
