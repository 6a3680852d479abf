"""Moves the pins of an Airflow that is too old to the next version that Grampus supports.

Changing only Airflow's own pin never works, because the other pins contradict it.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Collection, Sequence

from grampus.errors import Refused
from grampus.importers.airflow.plan import Plan
from grampus.system.uv_program import find_uv, has_uv_cache
from grampus.tasks.installer.installer_settings import for_uv

_TIMEOUT_S = 600


def upgraded(
    plan: Plan, lines: Sequence[str], of_airflow: Collection[str], target: str, python: str
) -> list[str]:
    """Raises each pin only as far as Airflow `target` needs. Only the packages in `of_airflow` are
    looked up, because the others may be private. Raises Refused."""
    old = _pins(lines)
    wanted = [f"{name}>={version}" for name, version in old.items() if name in of_airflow]
    reason = f"Grampus doesn't support Airflow {old['apache-airflow']}"
    try:
        new = old | _pins(_resolve([f"apache-airflow=={target}", *wanted], python))
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        raise Refused(
            f"{reason}, and found no packages for {target}. Import on a machine that reaches your"
            f" package index, or upgrade Airflow and capture it again. uv said: {error}"
        ) from None
    changed = [f"{x} {old[x]} to {new[x]}" for x in old if new[x] != old[x]]
    plan.warnings.append(f"{reason}, so tasks will use newer packages: {', '.join(changed)}")
    others = [line for line in lines if not _pins([line])]
    return others + [f"{name}=={version}" for name, version in sorted(new.items())]


def _pins(lines: Sequence[str]) -> dict[str, str]:
    return dict(line.split("==", 1) for line in lines if "==" in line and " " not in line)


def _resolve(wanted: Sequence[str], python: str) -> list[str]:
    env, options = for_uv(os.environ, ())
    options += [] if has_uv_cache(env) else ["--no-cache"]
    argv = [
        find_uv() or "uv", "pip", "compile", "-", "--color=never", "--no-header", "--no-annotate",
        "--resolution=lowest-direct", f"--python={sys.executable}", f"--python-version={python}",
        "--python-platform=linux", *options,
    ]  # fmt: skip
    # In the repository, uv would apply the settings of its pyproject.toml.
    with tempfile.TemporaryDirectory() as folder:
        done = subprocess.run(
            argv, input="\n".join(wanted), env=env, cwd=folder, capture_output=True, text=True,
            timeout=_TIMEOUT_S,
        )  # fmt: skip
    if done.returncode:
        raise ValueError(" ".join(done.stderr.split()))
    return done.stdout.splitlines()
