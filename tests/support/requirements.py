"""What some tests need and a machine may lack, and how `tests/conftest.py` reports it.

Tests that lack something are skipped, and the last lines of pytest say so. With `CI=true` they
fail.
"""

from __future__ import annotations

import importlib.util
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.processes.database_servers import KINDS, missing

CONSOLE = Path(__file__).parents[2] / "console"
#: Where `make test-all` puts the client of KServe. Beside Grampus it cannot be installed.
KSERVE = Path(sys.prefix) / "kserve"
#: Where it and `make test-peers` put the sets of releases in `tests/integration/older_libraries/`.
OLDER_LIBRARIES = Path(sys.prefix) / "older"
#: Where `make test-peers` puts TensorBoard, Gradio, Streamlit, Dask and @jupyterlab/services.
PAGES = Path(sys.prefix) / "pages"
#: Where `make test-all` puts Dask, and where `make test-peers` puts Dask, Ray and Spark.
DASK, ENGINES = Path(sys.prefix) / "dask", Path(sys.prefix) / "engines"
#: The Python that has Airflow. By default, it is the one that `make test-all` installs.
AIRFLOW_PYTHON = os.environ.get("AIRFLOW_PYTHON") or f"{sys.prefix}/airflow-3.3.2/bin/python"
AIRFLOW_2_PYTHON = os.environ.get("AIRFLOW_2_PYTHON") or f"{sys.prefix}/airflow-2.10.5/bin/python"
#: The Python in which `make test-peers` installs the clients of OpenAI and Cohere.
CLIENTS_PYTHON = f"{sys.prefix}/clients/bin/python"
#: Names of the browser, in the packages of Linux distributions and of Google. The headless shell
#: comes first, because it opens a tab in a quarter of the CPU time.
_BROWSERS = (
    "chromium-headless-shell",
    "chromium",
    "chromium-browser",
    "google-chrome",
    "google-chrome-stable",
)


class Requirement(NamedTuple):
    #: Returns why it is missing; None if it is there.
    missing: Callable[[], str | None]
    #: Which tests need it, for the summary.
    tests: str
    advice: str
    #: Module that tests import and that is missing with it.
    module: str = ""


def chromium() -> str | None:
    """Returns the path of the browser: that of the variable CHROMIUM, or the first one on PATH."""
    names = [os.environ.get("CHROMIUM", ""), *_BROWSERS]
    return next(filter(None, map(shutil.which, filter(None, names))), None)


def find_firefox() -> str | None:
    return shutil.which("firefox-esr") or shutil.which("firefox")


def _missing_browser() -> str | None:
    if chromium() is None:
        return "Chromium is not installed"
    if importlib.util.find_spec("playwright") is None:
        return "playwright is not installed"
    return None


@cache
def _missing_node() -> str | None:
    """Vite names these versions of Node.js."""
    if node := shutil.which("node"):
        said = subprocess.run([node, "--version"], capture_output=True, text=True, timeout=30)
        if found := re.match(r"v(\d+)\.(\d+)", said.stdout):
            version = (int(found[1]), int(found[2]))
            if (20, 19) <= version < (21, 0) or version >= (22, 12):
                return None if (CONSOLE / "node_modules").exists() else "node_modules is missing"
    return "Node.js 20.19 or 22.12 is not installed"


def _missing_jupyter() -> str | None:
    return None if importlib.util.find_spec("jupyterlab") else "JupyterLab is not installed"


def _missing_serving() -> str | None:
    names = ("onnxruntime", "pyarrow", "mlflow", "av", "PIL", "polars")
    missing = [name for name in names if importlib.util.find_spec(name) is None]
    return f"{' and '.join(missing)} not installed" if missing else None


def _missing_spark() -> str | None:
    if shutil.which("java") is None:
        return "Java is not installed"
    return None if importlib.util.find_spec("pyspark") else "pyspark is not installed"


def _missing_dask() -> str | None:
    return None if (DASK / "distributed").is_dir() else "Dask is not installed"


def _missing_engines() -> str | None:
    if not (ENGINES / "ray").is_dir():
        return "Dask, Ray and Spark are not installed"
    return _missing_programs("java", "sshfs")


def _missing_triton() -> str | None:
    return None if importlib.util.find_spec("tritonclient") else "tritonclient is not installed"


def _missing_kserve() -> str | None:
    return None if Path(KSERVE, "kserve").is_dir() else "the client of KServe is not installed"


def _missing_older_libraries() -> str | None:
    return None if OLDER_LIBRARIES.is_dir() else "older releases of libraries are not installed"


def _missing_programs(*names: str) -> str | None:
    missing = [name for name in names if shutil.which(name) is None]
    return f"{' and '.join(missing)} not installed" if missing else None


def find_prometheus(program: str) -> str:
    """Returns the program that `make test-peers` has unpacked, or else its name."""
    return shutil.which(f"{sys.prefix}/prometheus/usr/bin/{program}") or program


def _missing_kubernetes() -> str | None:
    if os.geteuid():
        return "only root can create the namespaces of pods"
    helm = f"{sys.prefix}/kubernetes/bin/helm"
    return _missing_programs(helm, "buildah", "mmdebstrap", "ip", "openssl", "rustc")


def _missing_airflow() -> str | None:
    is_there = Path(AIRFLOW_PYTHON).exists() and Path(AIRFLOW_2_PYTHON).exists()
    return None if is_there else "Airflow is not installed"


def _missing_raft() -> str | None:
    return None if importlib.util.find_spec("grampus_raft") else "grampus_raft is not built"


#: By marker; databases by the argument of the marker.
REQUIREMENTS = {
    "raft": Requirement(
        _missing_raft,
        "tests of clusters",
        "Run: make raft",
        "grampus_raft",
    ),
    "browser": Requirement(
        _missing_browser,
        "tests of the web console in a browser",
        "On Debian and Ubuntu: apt-get install chromium-headless-shell, then run: make test-all",
        "playwright",
    ),
    "firefox": Requirement(
        lambda: None if find_firefox() else "Firefox is not installed",
        "tests of the web console in Firefox",
        "On Debian: apt-get install firefox-esr, then run: make test-peers",
    ),
    "workbench": Requirement(
        _missing_jupyter,
        "tests of the Workbench",
        "Run make test-all, or: pip install -c constraints.txt -e '.[workbench]'",
        "jupyter_server",
    ),
    "serving": Requirement(
        _missing_serving,
        "tests of models",
        "Run make test-all, or: pip install -c constraints.txt -e '.[serving]' mlflow-skinny"
        " pillow polars skops",
        "onnxruntime",
    ),
    "airflow": Requirement(
        _missing_airflow,
        "tests of Airflow DAGs",
        "Run make test-all, or set AIRFLOW_PYTHON and AIRFLOW_2_PYTHON to Pythons with Airflow",
    ),
    "spark": Requirement(
        _missing_spark,
        "tests of Spark",
        "On Debian and Ubuntu: apt-get install default-jre-headless, then run: make test-peers",
    ),
    "dask": Requirement(_missing_dask, "the test of `engine`", "Run: make test-all"),
    "engines": Requirement(
        _missing_engines,
        "tests of engines on several machines",
        "On Debian and Ubuntu: apt-get install default-jre-headless sshfs openssh-sftp-server, then"
        " run: make test-peers",
    ),
    "triton": Requirement(
        _missing_triton,
        "tests of models with the client of Triton",
        "Run make test-all, or: pip install -c constraints.txt 'tritonclient[http]'",
        "tritonclient",
    ),
    "kserve": Requirement(
        _missing_kserve,
        "tests of models with the client of KServe",
        "Run: make test-all",
    ),
    "api_clients": Requirement(
        partial(_missing_programs, CLIENTS_PYTHON),
        "tests with the clients of OpenAI and Cohere",
        "Run: make test-peers",
    ),
    "older_libraries": Requirement(
        _missing_older_libraries,
        "tests of forks with older libraries",
        "Run: make test-all",
    ),
    "pages": Requirement(
        lambda: None if (PAGES / "node_modules").is_dir() else "these programs are not installed",
        "tests of the Workbench with TensorBoard and an editor's library",
        "Get Node.js, then run: make test-peers",
    ),
    "nginx": Requirement(
        partial(_missing_programs, "nginx", "openssl"),
        "the test behind a reverse proxy",
        "On Debian and Ubuntu: apt-get install nginx-light openssl",
    ),
    "squid": Requirement(
        partial(_missing_programs, "/usr/sbin/squid", "openssl"),
        "the test behind Squid",
        "On Debian and Ubuntu: apt-get install squid openssl",
    ),
    "ssh": Requirement(
        partial(_missing_programs, "ssh", "scp", "/usr/sbin/sshd", "rsync", "tmux"),
        "tests of SSH into a job",
        "On Debian and Ubuntu: apt-get install openssh-client openssh-server rsync tmux",
    ),
    "prometheus": Requirement(
        lambda: _missing_programs(*map(find_prometheus, ("prometheus", "promtool"))),
        "tests of the alerting rules and the dashboard",
        "On Debian and Ubuntu: make test-peers. Elsewhere, put both programs on PATH",
    ),
    "kubernetes": Requirement(
        _missing_kubernetes,
        "tests of the image and the Helm chart",
        "Get micromamba and Rust, apt-get install buildah mmdebstrap iproute2 openssl, then run as"
        " root: make test-peers",
    ),
    "images": Requirement(
        partial(_missing_programs, "bwrap", "busybox"),
        "tests of tasks in container images",
        "On Debian and Ubuntu: apt-get install bubblewrap busybox-static",
    ),
    "nodejs": Requirement(
        _missing_node,
        "checks of the sources of the web console",
        "Get Node.js from https://nodejs.org, then run: make test-all",
    ),
    **{
        kind: Requirement(
            partial(missing, kind),
            "tests with a real database",
            f"On Debian and Ubuntu: apt-get install {package}",
        )
        for kind, package in KINDS.items()
    },
}


def requirements_of(item: pytest.Item) -> Iterator[Requirement]:
    for marker in item.iter_markers():
        name = marker.args[0] if marker.name == "database" else marker.name
        if name in REQUIREMENTS:
            yield REQUIREMENTS[name]
