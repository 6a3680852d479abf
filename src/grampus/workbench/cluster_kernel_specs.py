"""Lists the kernels of all workers, by group, for the launcher of JupyterLab."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from jupyter_client.kernelspec import KernelSpecManager

from grampus.domain.workflow import DEFAULT_GROUP
from grampus.sdk.answers import Kernel
from grampus.workbench.cluster_client import CLIENT
from grampus.workbench.cluster_kernels import page_name
from grampus.workbench.interpreter import BASE_PATH

#: The kernel that is offered before the first worker has reported its kernels.
_PYTHON = Kernel(
    name="python3", group=DEFAULT_GROUP, display_name="Python 3", language="python", workers=()
)


class ClusterKernelSpecs(KernelSpecManager):
    async def get_all_specs(self) -> dict[str, Any]:
        """Returns the kernels as the REST API of Jupyter describes them."""
        kernels = await CLIENT.call(lambda client: client.interpreters.kernels()) or [_PYTHON]
        models = [self._model(each, has_gpu=False) for each in kernels]
        models += [self._model(each, has_gpu=True) for each in kernels if each.has_gpus]
        return {model["name"]: model for model in models}

    def _model(self, each: Kernel, *, has_gpu: bool) -> dict[str, Any]:
        group = "" if each.group == DEFAULT_GROUP else f" · {each.group}"
        spec = {
            "argv": [],
            "env": {},
            "display_name": each.display_name + group + (" · 1 GPU" if has_gpu else ""),
            "language": each.language,
            "interrupt_mode": "signal",
            "metadata": {"grampus_workers": list(each.workers)},
        }
        return {
            "name": page_name(each.name, each.group, has_gpu),
            "spec": spec,
            "resources": self._logos(each.name),
        }

    def _logos(self, name: str) -> dict[str, str]:
        """Returns the paths of a kernel's logos, if the kernel is also installed on this
        machine."""
        folder = self.find_kernel_specs().get(name)
        files = Path(folder).glob("logo-*") if folder else ()
        return {file.stem: f"{BASE_PATH}kernelspecs/{name}/{file.name}" for file in files}
