"""Runs notebooks. All modules but `param_names` and `conflicts` need nbclient, which is part of
the extra `workbench`."""

from grampus.system.slow_imports import skip_address_grammar

skip_address_grammar()
