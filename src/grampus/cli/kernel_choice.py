"""Finds the kernel that a command's argument names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.errors import InvalidInput, NotFound, Problem

if TYPE_CHECKING:
    from grampus.sdk.answers import Interpreter
    from grampus.sdk.client import Client


def find_kernel(client: Client, text: str) -> Interpreter:
    """Returns the interpreter with this ID, prefix of an ID, or path of a note. Raises NotFound,
    and InvalidInput if there are several."""
    found = [
        each
        for each in client.interpreters.list()
        if each.id.startswith(text.lower()) or each.note == text.strip("/")
    ]
    if len(found) == 1:
        return found[0]
    if found:
        fits = ", ".join(each.id for each in found[:5])
        raise InvalidInput([Problem(f"several kernels match: {fits}", field="ID", found=text)])
    if len(text) == 36:
        return client.interpreters.get(text)
    raise NotFound(f"there is no kernel {text}: `grampus kernel list` shows all")
