from collections.abc import Mapping, Sequence
from typing import Any

def get_available_providers() -> list[str]: ...

class SessionOptions:
    intra_op_num_threads: int
    inter_op_num_threads: int
    log_severity_level: int

class NodeArg:
    name: str
    shape: list[int | str | None] | None

class InferenceSession:
    def get_inputs(self) -> list[NodeArg]: ...
    def get_providers(self) -> list[str]: ...
    def __init__(
        self, model: str | bytes, options: SessionOptions, providers: Sequence[str]
    ) -> None: ...
    def run(self, outputs: Sequence[str] | None, inputs: Mapping[str, Any]) -> list[Any]: ...
