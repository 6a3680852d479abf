"""The first file that a model's process runs. It imports the Grampus that it is a part of."""

import os
import pickle
import signal
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

_INSTALLED = frozenset(("site-packages", "dist-packages", "lib-dynload", "DLLs"))


def run() -> None:
    # Ctrl-C reaches the whole process group, and the caller decides what it means.
    signal.signal(signal.SIGINT, lambda *_: None)
    path, start = pickle.load(sys.stdin.buffer)
    # This process's own path says nothing: PYTHONPATH or a .pth file may put the project there.
    installed = [each for each in path if _has_packages(Path(each))]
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
    library = Path(os.__file__).parent
    if folder.is_relative_to(library) or not _INSTALLED.isdisjoint(folder.parts):
        return True
    return os.path.exists(folder / "grampus/__init__.py") or any(folder.glob("*.dist-info"))


if __name__ == "__main__":
    run()
