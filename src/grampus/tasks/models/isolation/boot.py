"""The first file that a model's process runs. It imports the Grampus that it is a part of."""

import os
import pickle
import signal
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path


def run() -> None:
    # Ctrl-C reaches the whole process group, and the caller decides what it means.
    signal.signal(signal.SIGINT, lambda *_: None)
    path, start = pickle.load(sys.stdin.buffer)
    usual = {os.path.abspath(each) for each in sys.path}
    installed = [each for each in path if each in usual or _has_packages(Path(each))]
    sys.path[:] = installed
    spec = spec_from_file_location("grampus", Path(__file__).parents[3] / "__init__.py")
    assert spec is not None
    assert spec.loader is not None
    sys.modules["grampus"] = module_from_spec(spec)
    project = [each for each in path if each not in installed]
    sys.path += project
    spec.loader.exec_module(sys.modules["grampus"])
    from grampus.tasks.models.isolation.child import serve
    from grampus.tasks.models.isolation.messages import Start

    serve(Start(*start), project)


def _has_packages(folder: Path) -> bool:
    return os.path.exists(folder / "grampus/__init__.py") or any(folder.glob("*.dist-info"))


if __name__ == "__main__":
    run()
