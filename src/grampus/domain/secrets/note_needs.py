"""Reads what a notebook asks for: a group of workers, memory, GPUs, a cluster and secrets.

The dialog "Interpreter…" writes it to the metadata, so that an interpreter, `note run` and a
schedule have the same. The kernel's name says the group, and whether it has GPUs.
"""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from grampus.domain.resources.booking import WHOLE_GPU
from grampus.domain.scalars.size import parse_size
from grampus.domain.training.engines import JAR_PATTERN, MAX_JAR_LENGTH, MAX_JARS, EngineName
from grampus.domain.workflow import Resources
from grampus.errors import InvalidInput, Problem

#: Separates kernel and group in the name of a kernel: `python3--gpu`.
GROUP_MARK = "--"
#: Ends the name of a kernel with GPUs.
GPU_MARK = "--_gpu"
#: Field of the metadata with the names. `grampus` is taken by the tag of a page and by results.
_FIELD = "grampus_interpreter"
_Name = Annotated[str, Meta(pattern=r"^[A-Za-z_][A-Za-z0-9_]{0,62}\Z")]
_Jar = Annotated[str, Meta(pattern=JAR_PATTERN, max_length=MAX_JAR_LENGTH)]


class NoteNeeds(Struct, frozen=True):
    #: None is the default group.
    group: str | None = None
    secrets: tuple[_Name, ...] = ()
    connections: tuple[_Name, ...] = ()
    #: A size such as `16G`; "" for no limit.
    memory: str = ""
    #: A number of GPUs, or a share of one.
    gpu: Annotated[float, Meta(ge=0, le=64)] = 0
    engine: EngineName | None = None
    nodes: Annotated[int, Meta(ge=1)] = 1
    #: The CPUs of each node.
    cpu: Annotated[float, Meta(ge=0, le=4096)] = 0
    jars: Annotated[tuple[_Jar, ...], Meta(max_length=MAX_JARS)] = ()

    @property
    def resources(self) -> Resources:
        """Raises ValueError if `memory` is no size."""
        memory = parse_size(self.memory) if self.memory else 0
        gpu = int(round(self.gpu * WHOLE_GPU, 6))
        return Resources(memory=memory, cpu=round(self.cpu * 1000), gpu=gpu)


class _Notebook(Struct):
    metadata: dict[str, Any] = {}


def read_needs(path: str, content: bytes) -> NoteNeeds:
    """Returns what a notebook asks for; nothing if it cannot be read, which its run reports. Raises
    InvalidInput if the field has another shape."""
    try:
        notebook = msgspec.json.decode(content.removeprefix(b"\xef\xbb\xbf"), type=_Notebook)
    except msgspec.MsgspecError:
        return NoteNeeds()
    try:
        found = msgspec.convert(notebook.metadata.get(_FIELD) or {}, NoteNeeds)
        found.resources  # noqa: B018
        if found.jars and found.engine != "spark":
            raise ValueError("only a Spark cluster loads `jars`")
    except (msgspec.ValidationError, ValueError) as error:
        text = f"{error}: choose again under Kernel > Kernel Settings…, and save {path}"
        raise InvalidInput([Problem(text, field=f"metadata.{_FIELD}")]) from None
    secrets, connections = (tuple(dict.fromkeys(n)) for n in (found.secrets, found.connections))
    kernel = notebook.metadata.get("kernelspec")
    name = str(kernel.get("name")) if isinstance(kernel, dict) else ""
    group = name.removesuffix(GPU_MARK).partition(GROUP_MARK)[2] or None
    gpu = (found.gpu or 1) if name.endswith(GPU_MARK) else 0
    return replace(found, group=group, secrets=secrets, connections=connections, gpu=gpu)
