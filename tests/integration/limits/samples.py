"""Definitions and files at the limits."""

import io
import zipfile

import msgspec

from grampus.domain.service import ENDPOINT_TASK
from grampus.ids import content_hash
from tests.integration.api_node import an_id, shell

#: Runs: one of 10,000 finished tasks, one that has kept 100,000 files, and one with a long `map`.
FINISHED, KEPT, MAPPED = map(an_id, (1 << 60, 2 << 60, 3 << 60))
#: A blob that the ledger's notes and models consist of.
TINY = content_hash(b"x")


def wide(name, tasks=10_000, **fields):
    return shell(name, *(f"t{n}" for n in range(tasks)), **fields)


def large(name, tasks=2400, **fields):
    """Nearly 8 MiB."""
    env = {f"VARIABLE_{n}": f"value number {n}" for n in range(100)}
    return with_options(wide(name, tasks, **fields), env=env)


def with_options(definition, **options):
    return definition | {"tasks": [task | options for task in definition["tasks"]]}


def service(name, **options):
    definition = shell(name, ENDPOINT_TASK, service={})
    return with_options(definition, endpoint={}, slots=0, lease=-1, **options)


def values(size):
    """A list of small objects whose JSON has up to `size` bytes."""
    return [{"id": 100_000 + n, "name": "x"} for n in range(size // 25 - 10)]


def archive(files):
    with zipfile.ZipFile(data := io.BytesIO(), "w") as written:
        for n in range(files):
            written.writestr(zipfile.ZipInfo(f"f{n}.py"), b"")
    return data.getvalue()


def notebook(size):
    output = {"output_type": "stream", "name": "stdout", "text": ["x" * 95 + "\n"] * 1000}
    cell = {"cell_type": "code", "source": "x = 1", "metadata": {}, "outputs": [output]}
    cells = [cell | {"execution_count": 1}] * (size // 101_000)
    return msgspec.json.encode({"nbformat": 4, "nbformat_minor": 4, "metadata": {}, "cells": cells})


def manifest(files, name="f"):
    listed = [{"path": f"{name}{n}.onnx", "size": 1, "parts": [TINY]} for n in range(files)]
    return {"format": "onnx", "entry": f"{name}0.onnx", "files": listed}
