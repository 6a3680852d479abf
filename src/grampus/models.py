"""Lets you write `from grampus.models import load`, as well as `from grampus import models`."""

import sys

from grampus.sdk import task_models
from grampus.sdk.task_models import WrongInput, add, alias, load, show, update

__all__ = ["WrongInput", "add", "alias", "load", "show", "update"]

# Both spellings give one module, so that a test which patches it reaches all callers.
sys.modules[__name__] = task_models
