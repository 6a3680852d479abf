"""Reads airflow.cfg. The file has passwords and keys, so it stays on your computer, and tasks get
only the settings that affect them."""

from __future__ import annotations

import configparser
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from grampus.domain.airflow.own_sections import sections_variable, variable_of
from grampus.domain.templates.template import is_template
from grampus.errors import InvalidInput, Problem
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.deploying.airflow.file import AirflowFile
from grampus.sdk.loading.dag_files import AIRFLOW_FILE, head_of
from grampus.system.text_files import decode_text, display_path

#: The settings that affect the dates of runs.
TIME_ZONE = "AIRFLOW__CORE__DEFAULT_TIMEZONE"
CATCHUP = "AIRFLOW__SCHEDULER__CATCHUP_BY_DEFAULT"
CRON_INTERVALS = "AIRFLOW__SCHEDULER__CREATE_CRON_DATA_INTERVALS"
DELTA_INTERVALS = "AIRFLOW__SCHEDULER__CREATE_DELTA_DATA_INTERVALS"
_USUAL_FILES = ("airflow.cfg", "config/airflow.cfg")
#: The options that Airflow's library reads while it parses a file or runs a task, by section.
_USED = {
    "core": (
        "dags_folder", "plugins_folder", "default_timezone", "dag_ignore_file_syntax",
        "dag_discovery_safe_mode", "dagbag_import_timeout", "dag_concurrency",
        "max_active_tasks_per_dag", "max_active_runs_per_dag", "default_task_retries",
        "default_task_retry_delay", "default_task_weight_rule", "default_task_execution_timeout",
        "allowed_deserialization_classes", "allowed_deserialization_classes_regexp",
        "dag_run_conf_overrides_params", "sensitive_var_conn_names", "max_map_length",
        "enable_xcom_pickling", "xcom_backend",
    ),
    "scheduler": (
        "catchup_by_default", "create_cron_data_intervals", "create_delta_data_intervals",
        "ignore_first_depends_on_past_by_default", "allowed_run_id_pattern",
    ),
    "common.io": (
        "xcom_objectstorage_path", "xcom_objectstorage_threshold", "xcom_objectstorage_compression",
    ),
    "operators": ("default_owner", "default_deferrable", "allow_illegal_arguments"),
    "sensors": ("default_timeout",),
    "logging": ("logging_level",),
    "email": (
        "email_backend", "email_conn_id", "from_email", "default_email_on_retry",
        "default_email_on_failure",
    ),
    "smtp": (
        "smtp_host", "smtp_port", "smtp_starttls", "smtp_ssl", "smtp_user", "smtp_mail_from",
        "smtp_timeout", "smtp_retry_limit",
    ),
}  # fmt: skip
#: The other sections of Airflow and its providers. Any section beyond these is the team's own.
_OF_AIRFLOW = re.compile(
    r"admin|api|api_auth|atlas|aws\w*|azure\w*|callbacks|celery\w*|cli|common\.\w+|connection_test"
    r"|dag_processor|dask|database|debug|edge|elasticsearch\w*|execution_api|fab|github_enterprise"
    r"|hive|imap|kerberos|keycloak\w*|kubernetes\w*|ldap|lineage|local_kubernetes_executor|mesos"
    r"|metrics|openlineage|opensearch\w*|postgres|profiling|providers[._]\w+|sdk|secrets|sentry"
    r"|smart_sensor|smtp_provider|standard|state_store|traces|triggerer|usage_data_collection"
    r"|webserver|workers|astronomer\w*"
)
#: Options that tasks may need, but that hold credentials or reach other systems.
_ONLY_BY_ENV = (
    "secrets.backend", "secrets.backend_kwargs", "workers.secrets_backend", "smtp.smtp_password",
    "workers.secrets_backend_kwargs", "openlineage.transport",
)  # fmt: skip
_SECRET_NAME = re.compile(r"pass|pwd|secret|token|key|credential|webhook|auth|dsn|_cmd$")
#: A login in a URL, any `name=value` as in queries and connection strings, a secret in JSON,
#: or a long run of letters and digits, as in tokens and the URLs of webhooks.
_SECRET_VALUE = re.compile(
    r"://[^/\s]*@|\w\s*=|(?i:password|pwd|secret|token|key)\W*:|(?=[A-Za-z]*\d)[A-Za-z\d]{20}"
)
_NOTABLE = ("executor", "sql_alchemy_conn", "fernet_key", "default_queue")


@dataclass(frozen=True)
class Config:
    #: The file's path for messages, or "" if the project has none.
    at: str = ""
    #: The settings to use, under the names of Airflow's environment variables.
    env: Mapping[str, str] = field(default_factory=dict)


def affects_tasks(variable: str) -> bool:
    _, section, option = variable.lower().split("__", 2)
    section = section.replace("common_io", "common.io")
    option = option.removesuffix("_cmd").removesuffix("_secret")
    option = re.sub(r"_kwarg__.*", "_kwargs", option)
    if option in _USED.get(section, ()) or f"{section}.{option}" in _ONLY_BY_ENV:
        return True
    return is_own_section(section)


def is_own_section(section: str) -> bool:
    return section not in _USED and not _OF_AIRFLOW.fullmatch(section)


def read_config(file: AirflowFile, root: Path, notes: list[Problem]) -> Config:
    """Adds a note about the settings that it leaves out. Raises InvalidInput."""
    if file.config is False:
        return Config()
    names = (file.config,) if isinstance(file.config, str) else _USUAL_FILES
    found = [name for name in names if (root / name).is_file()]
    if not found:
        return Config()
    at = display_path(str(root / found[0]))
    for name in found[1:]:
        text = f"isn't read. To read it instead of {found[0]}, add `config: {name}`"
        notes.append(Problem(f"{text} to {AIRFLOW_FILE}", display_path(str(root / name))))
    env, by_hand, own = {}, [], []
    unused: dict[str, list[str]] = defaultdict(list)
    for written, option, value in _options(root / found[0], at):
        section, variable = written.lower(), variable_of(written, option)
        if is_own := is_own_section(section):
            own.append((written, option))
        # Airflow 2 and 3 have their own XCom backend in different modules.
        if variable in file.env or (option == "xcom_backend" and value.endswith(".BaseXCom")):
            continue
        if is_own and may_be_secret(option, value):
            by_hand.append(variable)
        elif is_own or (value and option in _USED.get(section, ())):
            env[variable] = value
        elif value and f"{section}.{option}" in _ONLY_BY_ENV:
            by_hand.append(variable)
        elif value:
            unused[section].append(option)
    if env.get(TIME_ZONE) == "system":
        text = "`system` would depend on the worker: name the zone of your Airflow server here"
        text += f", or in {AIRFLOW_FILE}, as in `env: {{{TIME_ZONE}: Europe/Berlin}}`"
        raise InvalidInput([Problem(text, at, field="default_timezone")])
    if unused:
        notes.append(Problem(f"these settings have no effect: {_summary(unused)}", at))
    if by_hand:
        text = "these settings may hold secrets, so tasks get them only if you add them to `env`"
        notes.append(Problem(f"{text} in {AIRFLOW_FILE}: {listed(by_hand)}", at))
    return Config(at, env | sections_variable(own))


def _options(path: Path, at: str) -> Iterator[tuple[str, str, str]]:
    parser = configparser.RawConfigParser(strict=False)
    try:
        parser.read_string(decode_text(head_of(path), at))
    except configparser.Error as error:
        # Its message quotes the line, which may have a password.
        line = getattr(error, "lineno", None) or getattr(error, "errors", [[None]])[0][0]
        text = "expected `name = value` below a section such as [core]"
        raise InvalidInput([Problem(text, at, line)]) from None
    for section in parser.sections():
        for option, value in parser.items(section):
            yield section, option, value.replace("%%", "%")


def may_be_secret(option: str, value: str) -> bool:
    """Grampus would render a template, which can read secrets too."""
    return bool(_SECRET_NAME.search(option) or _SECRET_VALUE.search(value) or is_template(value))


def _summary(unused: Mapping[str, list[str]]) -> str:
    """Names whole sections where it can, because a default file has hundreds of options."""
    parts = []
    for section in (each for each in unused if each in _USED):
        options = sorted(unused[section], key=lambda option: option not in _NOTABLE)
        more = f" and {len(options) - 3} more" if len(options) > 3 else ""
        parts.append(f"[{section}] {', '.join(options[:3])}{more}")
    if whole := [f"[{section}]" for section in unused if section not in _USED]:
        parts.append(f"all of {' '.join(whole)}")
    return "; ".join(parts)
