"""Turns the settings and variables of an installation into `env`, with secrets for credentials."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection, Iterator

from grampus.domain.airflow.own_sections import sections_variable, variable_of
from grampus.domain.airflow.variables import secrets_in
from grampus.domain.secrets.secret import MIN_VALUE_BYTES, check_value, is_secret_name
from grampus.domain.secrets.url_passwords import has_password
from grampus.importers.airflow.capture import Capture
from grampus.importers.airflow.plan import Plan
from grampus.importers.templates import literal
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.deploying.airflow.config import affects_tasks, is_own_section, may_be_secret
from grampus.sdk.deploying.airflow.file import FOLDER_VARIABLES

#: Libraries read these without the project naming them.
_OF_LIBRARIES = re.compile(
    r"(AIRFLOW|AWS|AZURE|GOOGLE|GCP|GCLOUD|DBT|SNOWFLAKE|DATABRICKS|MLFLOW|OPENAI|OPENLINEAGE"
    r"|SPARK|PYSPARK|VAULT|KAGGLE|SOURCES|DESTINATION|COSMOS|DLT|GX|SODA|HF|WANDB|ANTHROPIC|MINIO"
    r"|NLS|TNS)_.*|PG[A-Z]+|TZ|PYTHONHASHSEED|DO_NOT_TRACK|\w+_(ANALYTICS|TELEMETRY|USAGE_STATS)\w*"
)
_SECRET_NAME = re.compile(r"^airflow_conn_|(^|_)(pw|psw|pat|pin|sas|salt|cookie|jwt|creds?)(_|$)")
#: Names that say what a credential is for, or where it is.
_ABOUT_SECRET = re.compile(r"_(conn_id|backend|type|method|names|prefix|dir|folder)$")
#: Signs that only passwords have, a UUID, or a word that mixes cases and digits.
_RANDOM = re.compile(
    r"[!#$^&\n]|[\da-f]{8}-[\da-f]{4}-|(?<![^\W_])(?=[^\W_]*[a-z])(?=[^\W_]*[A-Z])"
    r"(?=[^\W_]*\d)[^\W_]{8}"
)


def task_environment(plan: Plan, capture: Capture, words: Collection[str]) -> dict[str, str]:
    """Returns `env` for airflow.yaml, and adds its secrets to the plan. `words` are those of the
    repository's files."""
    settings, own = _settings(plan, capture)
    own_names = {variable_of(*each) for each in own}
    values = settings | _variables(plan, capture, words)
    known = {text for key, value in plan.items.items() for text in secrets_in(*key, value)}
    known |= {value for name, value in values.items() if _is_secret(name, value)}
    known = {each for each in known if len(each) >= MIN_VALUE_BYTES and not each.isalpha()}
    env, unsure = {}, []
    for name, value in sorted(values.items()):
        if name in capture.key_files:
            env[name] = f"{{{{ {_store(plan, name, capture.key_files[name])} | file }}}}"
        elif _is_secret(name, value) or any(each in value for each in known):
            env[name] = f"{{{{ {_store(plan, name, value)} }}}}"
        else:
            env[name] = literal(value)
            if name != "TZ" and (name not in settings or name in own_names) and _has_word(value):
                unsure.append(name)
    if unsure:
        plan.notes.append(
            f"airflow.yaml has these values as plain text: {', '.join(unsure)}. If one is a"
            " password, move it to `grampus secret put` before you commit the file"
        )
    plan.warnings += _left_out(capture)
    return env | sections_variable(own)


def _has_word(value: str) -> bool:
    """No rule can tell a word from a password."""
    return len(value) > 3 and value.lower() not in ("true", "false") and not value.startswith("/")


def _left_out(capture: Capture) -> Iterator[str]:
    if capture.server_settings:
        text = "left out these settings of Airflow's servers. If tasks read one, add it to `env`"
        yield f"{text}: {', '.join(capture.server_settings)}"
    if capture.program_folders:
        text = "if tasks run programs from these folders of PATH, install them on your workers"
        yield f"{text}: {', '.join(capture.program_folders)}"


def _settings(plan: Plan, capture: Capture) -> tuple[dict[str, str], list[tuple[str, str]]]:
    found, own, unused = {}, [], []
    for section, options in capture.settings.items():
        for option, value in options.items():
            name = variable_of(section, option)
            if is_own_section(section.lower().replace("common_", "common.")):
                found[name] = value
                own.append((section, option))
            elif value and name not in FOLDER_VARIABLES:
                if affects_tasks(name) or section == "openlineage":
                    found[name] = value
                elif name not in capture.env:
                    unused.append(f"{section}.{option}")
    if unused:
        plan.notes.append(f"these settings have no effect: {', '.join(unused)}")
    for name in ("AIRFLOW__SECRETS__BACKEND", "AIRFLOW__WORKERS__SECRETS_BACKEND"):
        if name in found:
            plan.notes.append(f"tasks keep using {found[name]}, so your workers need access to it")
    return found, own


def _variables(plan: Plan, capture: Capture, words: Collection[str]) -> dict[str, str]:
    """A shell also has its user's own variables, which don't belong in a project."""
    found = {
        name: value
        for name, value in capture.env.items()
        if re.fullmatch(r"[A-Za-z_]\w*", name, re.ASCII)
        and (capture.saw_scheduler or name in words or _OF_LIBRARIES.fullmatch(name))
    }
    if others := sorted(capture.env.keys() - found.keys()):
        text = "left out these environment variables. If tasks need one, add it to `env`"
        plan.warnings.append(f"{text}: {', '.join(others)}")
    if capture.withheld:
        text = "left out these environment variables, which have Airflow's own keys or database"
        plan.notes.append(f"{text}: {listed(capture.withheld)}")
    return found


def _is_secret(name: str, value: str) -> bool:
    name = name.lower()
    if value.strip().lower() in ("", "true", "false", "0", "1"):
        return False
    if re.match(r"airflow__.+__.", name) and affects_tasks(name):
        _, section, name = name.split("__", 2)
        if not is_own_section(section) and not re.search("password|kwarg|transport", name):
            return has_password(value)
    if _SECRET_NAME.search(name) or _RANDOM.search(value) or secrets_in("variable", "", value):
        return True
    return may_be_secret("" if _ABOUT_SECRET.search(name) else name, value)


def _store(plan: Plan, variable: str, value: str) -> str:
    """Returns the expression that gives the value."""
    name = variable if variable.startswith("AIRFLOW_") else f"airflow_{variable}"
    if not is_secret_name(name):
        name = f"{name[:54]}_{hashlib.sha256(name.encode()).hexdigest()[:8]}"
    check_value(value, variable)
    plan.secrets[name] = value
    return f"secrets.{name}"
