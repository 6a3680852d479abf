"""Selects the environment variables of a worker that its tasks get.

The default list has what describes the machine: paths, language, proxies, devices, caches. It never
passes a credential. The setting `pass_env` adds to it. `docs/reference/settings.md` has the same
list.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase

from grampus.domain.training.engines import CACHE_VARIABLES

#: Names and patterns that are passed by default, by subject.
DEFAULTS = {
    "Account": "PATH HOME USER LOGNAME SHELL LANG LANGUAGE LC_* TZ TMPDIR VIRTUAL_ENV",
    "Proxies": "http_proxy https_proxy ftp_proxy all_proxy no_proxy"
    " HTTP_PROXY HTTPS_PROXY FTP_PROXY ALL_PROXY NO_PROXY",
    "Certificates": "SSL_CERT_FILE SSL_CERT_DIR REQUESTS_CA_BUNDLE CURL_CA_BUNDLE AWS_CA_BUNDLE"
    " GIT_SSL_CAINFO NODE_EXTRA_CA_CERTS GRPC_DEFAULT_SSL_ROOTS_FILE_PATH",
    "GPUs": "CUDA_* NVIDIA_* NCCL_* ROCR_* ROCM_* HIP_* HSA_* GPU_DEVICE_ORDINAL ZE_AFFINITY_MASK"
    " ONEAPI_DEVICE_SELECTOR PYTORCH_*ALLOC_CONF TF_FORCE_GPU_ALLOW_GROWTH XLA_*",
    "Fast networks": "GLOO_* TP_SOCKET_IFNAME FI_* UCX_* OFI_NCCL_* RCCL_* NVSHMEM_* TORCH_NCCL_*"
    " OMPI_MCA_* RDMAV_*",
    "Libraries": "LD_LIBRARY_PATH LIBRARY_PATH CPATH PKG_CONFIG_PATH JAVA_HOME",
    "Threads": "OMP_* *_NUM_THREADS *_MAX_THREADS",
    "Caches": CACHE_VARIABLES,
    "Regions": "AWS_REGION AWS_DEFAULT_REGION",
}
_DEFAULTS = " ".join(DEFAULTS.values()).split()
#: No default pattern passes such a name: `NVIDIA_API_KEY` is a credential.
_CREDENTIAL = re.compile("TOKEN|SECRET|PASSW|CREDENTIAL|AUTH|KEY|_(PASS|PWD|PAT)(_|$)")
#: The number of an InfiniBand partition, which is no secret.
_PARTITION_KEY = re.compile("_IB_PKEY(_|$)")
#: Variables that are probably meant for tasks. A worker names those that it does not pass.
_EXPECTED = (
    "AWS_* AZURE_* GOOGLE_* HF_* MLFLOW_* WANDB_* DBT_* SPARK_* HADOOP_* TORCH_* NVIDIA_*"
    " PGHOST PGUSER PGPASSWORD DATABASE_URL KUBECONFIG PYTHONPATH LD_PRELOAD *_API_KEY"
).split()
#: Maximum number of names in a note.
_MAX_NAMES = 12


def passed_variables(environ: Mapping[str, str], pass_env: Sequence[str] = ()) -> dict[str, str]:
    """Returns the variables of `environ` that tasks get, also those with an empty value."""
    return {
        name: text
        for name, text in sorted(environ.items())
        if _is_selected(name, pass_env) and _is_utf8(name + text)
    }


def describe_variables(environ: Mapping[str, str], pass_env: Sequence[str]) -> list[str]:
    """Returns notes for the start of a worker: which GPUs tasks see, and which variables they do
    not get although somebody may expect it. Values of other variables are never included."""
    passed = passed_variables(environ, pass_env)
    notes = [
        f"tasks get {name}={text}"
        for name, text in passed.items()
        if name.endswith("_VISIBLE_DEVICES")
    ]
    withheld = sorted(name for name, text in environ.items() if text and name not in passed)
    if names := [n for n in withheld if _is_selected(n, pass_env)]:
        notes.append(f"tasks do not get {_listed(names)}: the value is not valid UTF-8")
    expected = [n for n in withheld if _matches(n, _EXPECTED + _DEFAULTS)]
    if names := [n for n in expected if not _is_selected(n, pass_env)]:
        notes.append(f"tasks do not get {_listed(names)}; to pass a variable, use --pass-env NAME")
    if names := [each for each in pass_env if not any(fnmatchcase(n, each) for n in environ)]:
        notes.append(f"pass_env has {_listed(names)}, but no such variable is set")
    return notes


def _is_selected(name: str, pass_env: Sequence[str]) -> bool:
    if name.startswith("GRAMPUS_"):
        return False  # These configure the worker, and may hold its tokens.
    if _matches(name, pass_env):
        return True
    return _matches(name, _DEFAULTS) and not _CREDENTIAL.search(_PARTITION_KEY.sub("_", name))


def _matches(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def _is_utf8(text: str) -> bool:
    """Returns True if `text` can be part of a message to the warden."""
    return text.encode("utf-8", "replace").decode() == text


def _listed(names: Sequence[str]) -> str:
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return ", ".join(names[:_MAX_NAMES]) + more
