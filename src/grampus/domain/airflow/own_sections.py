"""Carries a project's own sections of airflow.cfg to its tasks.

Each option travels as a variable, which is enough for `conf.get`. But `conf.has_section`,
`getsection` and `items` only know the sections of a file, so one more variable lists the names."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from configparser import RawConfigParser

SECTIONS_VARIABLE = "AIRFLOW_OWN_SECTIONS"


def variable_of(section: str, option: str) -> str:
    return re.sub(r"\W", "_", f"AIRFLOW__{section}__{option}".upper(), flags=re.ASCII)


def sections_variable(options: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Takes pairs of a section and an option, and returns no variable if there are none."""
    sections: dict[str, list[str]] = {}
    for section, option in options:
        sections.setdefault(section, []).append(option)
    return {SECTIONS_VARIABLE: json.dumps(sections)} if sections else {}


def add_sections(conf: RawConfigParser, env: Mapping[str, str]) -> None:
    for section, options in json.loads(env.get(SECTIONS_VARIABLE, "{}")).items():
        if not conf.has_section(section):
            conf.add_section(section)
        for option in options:
            if (value := env.get(variable_of(section, option))) is not None:
                # Airflow's own `set` would change the case of the section.
                RawConfigParser.set(conf, section, option, value.replace("%", "%%"))
