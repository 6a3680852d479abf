"""Compares the folders of a workflow's datasets with the files that it sends."""

from __future__ import annotations

import io
import zipfile

from grampus.domain.datasets.options import has_datasets
from grampus.domain.validation.datasets import check_against_files
from grampus.domain.validation.locations import with_location
from grampus.errors import Problem
from grampus.sdk.loading.loaded import Loaded


def check_dataset_folders(loaded: Loaded) -> list[Problem]:
    if loaded.bundle is None or not has_datasets(loaded.workflow):
        return []
    with zipfile.ZipFile(io.BytesIO(loaded.bundle)) as archive:
        problems = check_against_files(loaded.workflow, set(archive.namelist()))
    return [with_location(problem, loaded.places) for problem in problems]
