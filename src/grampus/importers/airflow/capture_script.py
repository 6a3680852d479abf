"""Captures an installation of Airflow 2 or 3 for `grampus import airflow`, and changes nothing.

Run it where your scheduler runs, with Airflow's Python (3.8 or later):

    python capture.py capture.json

The file has your variables and connections in plain text, so only you can read it. Airflow's own
keys and the address of its database are left out.
"""

from __future__ import annotations

import base64
import gzip
import io
import json
import os
import re
import sys
import tempfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module, metadata
from itertools import islice
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

#: With `-` as the file, this begins each line of the result, because Airflow logs to stdout too.
MARK = "grampus-capture:"
_MAX_FILES, _MAX_KEY_BYTES, _MAX_WHEEL_BYTES = 5000, 32 << 10, 8 << 20
_CODE = (".py", ".sql", ".sh", ".yml", ".yaml", ".toml", ".j2")
_ALWAYS = (
    "default_timezone", "catchup_by_default", "create_cron_data_intervals",
    "create_delta_data_intervals",
)  # fmt: skip
_SERVER_SECTIONS = re.compile(
    r"api|api_auth|astronomer\w*|celery\w*|dag_processor|database|edge|elasticsearch\w*|fab"
    r"|execution_api|keycloak\w*|kubernetes\w*|ldap|metrics|opensearch\w*|sentry|webserver"
    r"|atlas|local_kubernetes_executor"
)
_SERVER_OPTIONS = re.compile(
    r"sql_alchemy\w+|(fernet|secret)_key\w*|internal_api\w+|asset_manager\w+"
)
_KEYS = (
    "core.fernet_key", "webserver.secret_key", "api.secret_key", "api_auth.jwt_secret",
    "core.internal_api_secret_key", "database.sql_alchemy_conn", "celery.result_backend",
)  # fmt: skip
#: Workers set these themselves, and Airflow's settings are read from its configuration.
_OF_WORKER = re.compile(
    r"_|PATH|HOME|SHELL|PWD|TMPDIR|LD_(LIBRARY_PATH|PRELOAD)|PYTHON(PATH|HOME)|VIRTUAL_ENV|JAVA_HOME"
    r"|(_?GRAMPUS|_AIRFLOW|_?PIP|UV)_.*|AIRFLOW_(_.+__.+|HOME|CONFIG)"
)
#: These describe the shell or the image, unless the project's code names them.
_OF_IMAGE = re.compile(
    r"_.*|HOSTNAME|USER|LOGNAME|SHLVL|OLDPWD|(COLOR)?TERM|LANG(UAGE)?|PYTHON(?!HASHSEED).*|GPG_KEY"
    r"|(LC|LS|XDG|SUDO|CONDA|PYENV|DBUS|SYSTEMD|ASTRONOMER|DUMB_INIT|VIRTUAL_ENV)_.*|INVOCATION_ID"
    r"|SSH_(AUTH_SOCK|CLIENT|CONNECTION|TTY)|JOURNAL_STREAM|DEBIAN_FRONTEND|GUNICORN_CMD_ARGS"
    r"|BUILD_ID|COMMIT_SHA|(ADDITIONAL_)?RUNTIME_APT_.*|INSTALL_\w+_CLIENT\w*|KUBERNETES_PORT"
    r"|\w+_PORT_\d+_(TCP|UDP)\w*|KUBERNETES_SERVICE_\w+"
    r"|AIRFLOW_([UG]ID|USE_UV|USER_HOME_DIR|INSTALLATION_METHOD|PROJ_DIR|IMAGE_\w+"
    r"|((PIP|UV|PYTHON|SETUPTOOLS)_)?VERSION(_SPECIFICATION)?)"
)
_CREDENTIAL = re.compile(r"pass|pwd|secret|token|key|credential|service_account", re.IGNORECASE)


def main(target: str) -> None:
    sys.dont_write_bytecode = True
    text = json.dumps(capture(), indent=1)
    if target != "-":
        write_private(Path(target), text.encode())
        return
    packed = base64.b64encode(gzip.compress(text.encode())).decode()
    for start in range(0, len(packed), 1000):
        os.write(1, f"\n{MARK}{packed[start : start + 1000]}\n".encode())


def write_private(path: Path, data: bytes) -> None:
    """Replaces the file, because somebody else may already have an existing one open."""
    descriptor, name = tempfile.mkstemp(prefix=".", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
        os.replace(name, path)
    finally:
        Path(name).unlink(missing_ok=True)


def capture() -> dict[str, Any]:
    if of_scheduler := _scheduler_environment():
        os.environ.clear()
        os.environ.update(of_scheduler)
    env = dict(os.environ)
    paths = [os.path.abspath(each) for each in env.get("PYTHONPATH", "").split(":") if each]
    sys.path[:1] = paths  # The first entry is the folder of this script.
    packages = _packages(list(sys.path))

    import pendulum
    from airflow import __version__, settings
    from airflow.configuration import conf
    from airflow.providers_manager import ProvidersManager

    ProvidersManager().initialize_providers_configuration()
    home, dags, plugins = (
        os.path.abspath(each)
        for each in (settings.AIRFLOW_HOME, settings.DAGS_FOLDER, settings.PLUGINS_FOLDER)
    )
    words = _words_in({home, dags, plugins})
    if "load_dotenv" in words:
        with suppress(ImportError):
            nearest = [each / ".env" for each in (Path(dags), *Path(dags).parents)]
            for file in islice(filter(os.path.isfile, nearest), 1):
                values = import_module("dotenv").dotenv_values(file)
                env = {**{k: v for k, v in values.items() if v is not None}, **env}
    env = {
        name: value
        for name, value in env.items()
        if not _OF_WORKER.fullmatch(name) and (name in words or not _OF_IMAGE.fullmatch(name))
    }
    env.update(_own_options(conf, words))
    withheld = list(_with_own_keys(env, conf, settings.engine.url.password, words))
    env = {name: value for name, value in env.items() if name not in withheld}
    env.setdefault("TZ", pendulum.local_timezone().name or "UTC")
    options = _settings(conf)
    options["core"]["default_timezone"] = settings.TIMEZONE.name
    stored = _stored(settings.engine)
    if "airflow_db" not in words:
        stored["connections"].pop("airflow_db", None)
    if options.get("secrets", {}).get("backend", "").endswith(".LocalFilesystemBackend"):
        _add_local_secrets(options.pop("secrets"), stored, env)
    folders = {dags, plugins, f"{home}/config", *paths, *(x["folder"] for x in packages)} - {""}
    return {
        "grampus_capture": 1,
        "at": int(pendulum.now("UTC").timestamp() * 1000),
        "airflow": __version__,
        "python": sys.version_info[:2],
        "saw_scheduler": bool(of_scheduler),
        "home": home,
        "dags_folder": dags,
        "plugins_folder": plugins,
        "python_path": paths,
        "folders": {each: _files(each, (".py", ".zip")) for each in sorted(folders)},
        "packages": packages,
        "indexes": _indexes(),
        "environments": {
            each.parent.name: _packages([str(x) for x in each.parent.glob("lib/*/site-packages")])
            for each in Path(home).glob("*/pyvenv.cfg")
            if each.parent != Path(sys.prefix)
        },
        "settings": options,
        "env": env,
        "has_mail_server": _has_mail_server(),
        "withheld": withheld,
        "server_settings": list(_read_server_settings(conf, words, env)),
        "program_folders": _program_folders(os.environ.get("PATH", "")) if of_scheduler else [],
        "key_files": dict(_key_files(env)),
        **stored,
    }


def _scheduler_environment() -> dict[str, str]:
    """A shell in the container lacks what the entrypoint has exported, and one on a server lacks
    the variables of the service. Returns {} unless this installation's scheduler runs here."""
    found = {}
    for process in sorted(Path("/proc").glob("[0-9]*"), key=lambda path: int(path.name)):
        with suppress(OSError):
            program, *words = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
            is_ours = os.path.dirname(program) in ("", os.path.dirname(sys.executable))
            is_scheduler = re.search(r"airflow scheduler\b", " ".join(words))
            if not (is_scheduler and is_ours and "python" in os.path.basename(program)):
                continue
            lines = os.fsdecode((process / "environ").read_bytes()).split("\0")
            env = dict(line.split("=", 1) for line in lines if line.find("=") > 0)
            if os.environ.get("AIRFLOW_HOME") in (None, env.get("AIRFLOW_HOME")):
                found[env.get("AIRFLOW_HOME")] = env
    if len(found) > 1:
        sys.exit("error: several installations run here: choose one by setting AIRFLOW_HOME")
    return next(iter(found.values()), {})


def _files(folder: str, suffixes: tuple[str, ...]) -> list[str]:
    found: list[str] = []
    for parent, folders, names in islice(os.walk(folder, followlinks=True), _MAX_FILES):
        skipped = ("logs", "site-packages", "node_modules", "build")
        folders[:] = sorted(x for x in folders if not x.startswith(".") and x not in skipped)
        found += [os.path.relpath(f"{parent}/{x}", folder) for x in names if x.endswith(suffixes)]
    return sorted(found[:_MAX_FILES])


def _words_in(folders: set[str]) -> set[str]:
    words: set[str] = set()
    for path in {Path(folder, name) for folder in folders for name in _files(folder, _CODE)}:
        if not re.search("compose|values|entrypoint|webserver_config", path.name):
            with suppress(OSError), path.open(errors="replace") as file:
                text = file.read(1 << 18)
                words.update(re.findall(r"\w+", text) if MARK not in text else ())
    return words


def _with_own_keys(
    env: dict[str, str], conf: Any, password: str | None, words: set[str]
) -> Iterator[str]:
    """Yields the variables that repeat one of Airflow's keys, unless the project's code names
    them: many teams keep their data in the same database server."""
    keys = {conf.get(*name.split("."), fallback="") for name in _KEYS} - {""}
    for name, value in env.items():
        if name.startswith(("AIRFLOW_CONN_", "AIRFLOW_VAR_", "PG")):
            if name == "AIRFLOW_CONN_AIRFLOW_DB" and "airflow_db" not in words:
                yield name
        elif name not in words:
            is_password = value == password and _CREDENTIAL.search(name)
            if value in keys or is_password or (password and f":{password}@" in value):
                yield name


def _settings(conf: Any) -> dict[str, dict[str, str]]:
    """Returns the effective values that aren't defaults, and those that affect dates."""
    found: dict[str, dict[str, str]] = {}
    sensitive = conf.sensitive_config_values
    written = {section.lower().replace(".", "_"): section for section in conf.sections()}
    for section, options in conf.as_dict(display_sensitive=True, raw=True).items():
        if _SERVER_SECTIONS.fullmatch(section):
            continue
        section = written.get(section, section)
        for option in options:
            # Airflow resolves these suffixes only for its sensitive options.
            if (section, plain := re.sub("_(cmd|secret)$", "", option)) in sensitive:
                option = plain
            if section == "core" and _SERVER_OPTIONS.fullmatch(option):
                continue
            value = conf.get(section, option, fallback=options.get(option), suppress_warnings=True)
            default = conf.get_default_value(section, option)
            if value is not None and (option in _ALWAYS or value != default):
                found.setdefault(section, {})[option] = value
    return found


def _own_options(conf: Any, words: set[str]) -> Iterator[tuple[str, str]]:
    """Yields the variables for options that Airflow doesn't know and the project's code names,
    since a team may have added them to one of Airflow's sections, such as [api]."""
    sections = conf.as_dict(display_sensitive=True, display_source=True, raw=True)
    for section, options in sections.items():
        known = conf.configuration_description.get(section, {}).get("options", {})
        for option, (value, source) in options.items():
            name = f"AIRFLOW__{section}__{option}".upper()
            is_own = option not in known and not _SERVER_OPTIONS.match(option)
            is_named = name in words or {section, option} <= words
            if is_own and is_named and source in ("airflow.cfg", "env var"):
                yield name, conf.get(section, option, fallback=value)


def _read_server_settings(conf: Any, words: set[str], env: dict[str, str]) -> Iterator[str]:
    """Yields the names of the settings that are left out, although the project's code has them."""
    for section, options in conf.as_dict(display_source=True, raw=True).items():
        for option in options:
            name = f"AIRFLOW__{section}__{option}".upper()
            is_left_out = _SERVER_SECTIONS.fullmatch(section) or _SERVER_OPTIONS.fullmatch(option)
            is_named = name in words or (section in words and {option, option.upper()} & words)
            if is_left_out and is_named and name not in env:
                value = conf.get(section, option, fallback=None, suppress_warnings=True)
                if value != conf.get_default_value(section, option):
                    yield name


def _program_folders(path: str) -> list[str]:
    """Returns the folders of PATH that neither a worker nor the project's packages provide."""
    usual = re.compile(r"(/usr|/usr/local|/usr/python|/snap|/root|.*/\.local)?/(s?bin|games)/?")
    folders = set(path.split(":")) - {os.path.dirname(sys.executable)}
    return sorted(x for x in folders if os.path.isdir(x) and not usual.fullmatch(x))


def _has_mail_server() -> bool:
    """By default, Airflow sends its emails to port 25 of its own machine."""
    tables = [path.read_text() for path in Path("/proc/net").glob("tcp*")]
    return not tables or any(re.search(r":0019 \S+ 0A ", table) for table in tables)


def _key_files(env: dict[str, str]) -> Iterator[tuple[str, str]]:
    """Reads the files behind variables such as GOOGLE_APPLICATION_CREDENTIALS. The tokens that
    Kubernetes mounts expire, so a copy is of no use."""
    for name, path in env.items():
        if _CREDENTIAL.search(name) and path.startswith("/") and "serviceaccount/" not in path:
            with suppress(OSError, ValueError):
                if os.path.isfile(path) and 8 <= os.path.getsize(path) <= _MAX_KEY_BYTES:
                    yield name, Path(path).read_bytes().decode()


def _stored(engine: Any) -> dict[str, Any]:
    """Reads the tables directly, because Airflow's models differ between versions, and return None
    for a value that they can't decrypt."""
    import sqlalchemy
    from airflow.models.crypto import get_fernet

    def rows(statement: str) -> list[Any]:
        with engine.connect() as connection:
            return list(connection.execute(sqlalchemy.text(statement)).mappings())

    def plain(text: str | None, is_encrypted: bool, what: str) -> str | None:
        if not (text and is_encrypted):
            return text
        with suppress(import_module("cryptography.fernet").InvalidToken):
            if (value := str(get_fernet().decrypt(text.encode()).decode())) != text:
                return value
        sys.exit(f"error: Airflow's fernet_key doesn't decrypt the {what}: set it again in Airflow")

    if not sqlalchemy.inspect(engine).has_table("dag_run"):
        sys.exit("error: this Airflow has no database: capture it where your scheduler runs")
    variables, connections = {}, {}
    for row in rows("SELECT * FROM variable"):
        if not (key := row["key"]).startswith("cosmos_cache__"):  # Cosmos fills its cache again.
            variables[key] = plain(row["val"], row["is_encrypted"], f"variable {key}")
    for row in rows("SELECT * FROM connection"):
        what = f"connection {row['conn_id']}"
        connections[row["conn_id"]] = {
            **{name: row[name] for name in ("conn_type", "host", "schema", "login", "port")},
            "password": plain(row["password"], row["is_encrypted"], what),
            "extra": plain(row["extra"], row["is_extra_encrypted"], what),
        }
    # DAGs are read before their runs, so none that is paused here can have got a later run.
    dags = {
        row["dag_id"]: {"file": row["fileloc"] or "", "is_paused": bool(row["is_paused"])}
        for row in rows("SELECT * FROM dag")
        if row.get("is_active", not row.get("is_stale"))
        and "/example_dags/" not in (row["fileloc"] or "").partition("site-packages")[2]
    }
    columns = {each["name"] for each in sqlalchemy.inspect(engine).get_columns("dag_run")}
    date = "logical_date" if "logical_date" in columns else "execution_date"
    for row in rows(
        f"SELECT dag_id, MAX(CASE WHEN run_type IN ('scheduled', 'backfill') THEN {date} END) AS d,"
        " COUNT(CASE WHEN state IN ('queued', 'running') THEN 1 END) AS n"
        " FROM dag_run GROUP BY dag_id"
    ):
        last = row["d"] and import_module("pendulum").parse(str(row["d"])).isoformat()
        dags.get(row["dag_id"], {}).update(last_run=last, unfinished=row["n"])
    queues = set()
    for row in rows(
        "SELECT s.* FROM serialized_dag s JOIN (SELECT dag_id, MAX(last_updated) AS newest FROM"
        " serialized_dag GROUP BY dag_id) n ON s.dag_id = n.dag_id AND s.last_updated = n.newest"
    ):
        data = row["data_compressed"] and zlib.decompress(row["data_compressed"])
        queues.update(re.findall(r"""["']queue["']: ?["']([\w.-]+)""", str(data or row["data"])))
    return {
        "variables": {name: value for name, value in variables.items() if value is not None},
        "connections": connections,
        "pools": {
            row["pool"]: {
                "slots": row["slots"],
                "include_deferred": int(row.get("include_deferred") or 0),
            }
            for row in rows("SELECT * FROM slot_pool")
        },
        "dags": dags,
        "queues": sorted(queues - {"default"}),
    }


def _add_local_secrets(
    options: dict[str, str], stored: dict[str, Any], env: dict[str, str]
) -> None:
    """The files of this backend stay behind. They override the environment and the database."""
    from airflow.secrets import local_filesystem

    files = json.loads(options.get("backend_kwargs") or "{}")
    files.update({name.rpartition("__")[2]: value for name, value in options.items()})
    if path := files.get("variables_file_path"):
        for name, value in local_filesystem.load_variables(path).items():
            stored["variables"][name] = value if isinstance(value, str) else json.dumps(value)
            env.pop(f"AIRFLOW_VAR_{name.upper()}", None)
    if path := files.get("connections_file_path"):
        for name, each in local_filesystem.load_connections_dict(path).items():
            fields = ("conn_type", "host", "schema", "login", "password", "port", "extra")
            stored["connections"][name] = {field: getattr(each, field) for field in fields}
            env.pop(f"AIRFLOW_CONN_{name.upper()}", None)


def _packages(path: list[str]) -> list[dict[str, Any]]:
    found: dict[str, dict[str, Any]] = {}
    for each in metadata.distributions(path=path):
        name = re.sub(r"[-_.]+", "-", each.metadata["Name"] or "").lower()
        if name and name not in found:
            found[name] = {
                "name": name,
                "version": each.version,
                "requires": [_without_login(line) for line in each.requires or ()],
                "programs": [x.name for x in each.entry_points if x.group == "console_scripts"],
                "folder": "",
                **_origin(each, name),
            }
    return [found[name] for name in sorted(found)]


def _origin(package: metadata.Distribution, name: str) -> dict[str, str]:
    """Says where a package came from, unless that was an index."""
    direct = json.loads(package.read_text("direct_url.json") or "{}")
    url, place = direct.get("url", ""), str(package.locate_file(""))
    if name == "grampus" or "conda" in (package.read_text("INSTALLER") or ""):
        return {}
    if not url:  # `setup.py develop` leaves its metadata in the sources.
        is_source = package.read_text("PKG-INFO") and not place.endswith("-packages")
        return {"folder": re.sub("/src$", "", place)} if is_source else {}
    if "dir_info" in direct:
        wheel = {} if direct["dir_info"].get("editable") else _wheel(package, name)
        return {"folder": unquote(urlsplit(url).path), **wheel}
    url = _without_login(url)
    if vcs := direct.get("vcs_info"):
        url = f"{vcs['vcs']}+{url}@{vcs['commit_id']}"
    if "subdirectory" in direct:
        url += f"#subdirectory={direct['subdirectory']}"
    return {"url": url, **_wheel(package, name)}


def _wheel(package: metadata.Distribution, name: str) -> dict[str, str]:
    """Packs the installed files again, because workers may not reach where they came from."""
    tag = re.search(r"^Tag: ((?!py2)\S+)", package.read_text("WHEEL") or "", re.MULTILINE)
    programs = {each.name for each in package.entry_points}
    stem, data = f"{name.replace('-', '_')}-{package.version}", io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for file in package.files or ():
            inside, path = file.as_posix(), Path(str(file.locate()))
            is_added = re.search(r"\.pyc$|-info/(INSTALLER|REQUESTED|RECORD|\w+\.json)$", inside)
            if is_added or not path.is_file() or (inside[:3] == "../" and file.name in programs):
                continue
            content = path.read_bytes()
            if inside.endswith("-info/METADATA"):
                content = _without_login(content.decode()).encode()
            elif inside.startswith("../") and file.parent.name == "bin":
                inside = f"{stem}.data/scripts/{file.name}"
                content = re.sub(rb"\A#!.*python.*", b"#!python", content)
            elif inside.startswith("../"):
                inside = f"{stem}.data/data/{inside.replace('../', '')}"
            entry = zipfile.ZipInfo(inside)
            entry.external_attr = path.stat().st_mode << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
            if data.tell() > _MAX_WHEEL_BYTES:
                return {}
        names = archive.namelist()
        records = [x[:-5] + "RECORD" for x in names if re.fullmatch(r"[^/]+-info/WHEEL", x)]
        if not (tag and records):
            return {}
        archive.writestr(
            zipfile.ZipInfo(records[0]), "".join(f'"{x}",,\n' for x in names + records)
        )
    encoded = base64.b64encode(data.getvalue()).decode()
    return {"wheel_name": f"{stem}-{tag[1]}.whl", "wheel": encoded}


def _indexes() -> list[str]:
    """Returns only their hosts, because some indexes have a token in their path."""
    lines = [text for name, text in os.environ.items() if re.match(r"(PIP|UV)_\w*INDEX", name)]
    for folder in ("/etc", "~/.pip", "~/.config/pip", sys.prefix):
        with suppress(OSError, ValueError):
            lines.append(Path(os.path.expanduser(folder), "pip.conf").read_text())
    hosts = re.findall(r"https?://([\w.-]+)", _without_login(" ".join(lines)))
    return sorted({x for x in hosts if x != "pypi.org" and not x.endswith(".astronomer.io")})


def _without_login(text: str) -> str:
    return re.sub(r"(https?://)(?:[^/\s]*@)?([^\s?]*)(?:\?\S*)?", r"\1\2", text)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
