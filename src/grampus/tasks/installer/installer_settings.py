"""Decides from which package indexes uv installs.

uv reads neither `pip.conf` nor `PIP_…`. If only those name an index, uv would ask PyPI for the
names of private packages. So pip's settings are passed to uv, unless uv has an index of its own.
"""

from __future__ import annotations

import configparser
import os
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from grampus.domain.definition.canonical_forms import split_option
from grampus.system.toml_limits import load_toml
from grampus.tasks.installer.layer import SITE_CONFIG

#: Settings of pip that uv takes from a variable as they are.
_SAME = {
    "index-url": ("UV_DEFAULT_INDEX", "UV_INDEX_URL"),
    "trusted-host": ("UV_INSECURE_HOST",),
    "constraint": ("UV_CONSTRAINT",),
    "cert": ("SSL_CERT_FILE",),
    "client-cert": ("SSL_CLIENT_CERT",),
    "proxy": ("http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"),
}
_INDEX_KEYS = ("index", "index-url", "extra-index-url", "no-index")
_PASSED = (*_SAME, *_INDEX_KEYS[2:], "find-links")
_UV_VARIABLES = ("UV_INDEX", "UV_DEFAULT_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL")
#: Makes uv use the certificate store of the system. Older versions know only the second name.
_SYSTEM_CERTS = ("UV_SYSTEM_CERTS", "UV_NATIVE_TLS")
SYSTEM_STORE = Path("/etc/ssl/certs")


def for_uv(env: Mapping[str, str], requires: Sequence[str]) -> tuple[dict[str, str], list[str]]:
    """Returns the variables of uv, and its additional arguments. `env` are the variables of an
    installer. Raises ValueError if a file with settings is damaged."""
    options = [split_option(line) for line in requires]
    indexes = [value for option, value in options if option == "--index-url"]
    extras = [value for option, value in options if option == "--extra-index-url"]
    pip = {} if _uv_index_source(env) else {key: text for key, (text, _) in _pip(env).items()}
    if indexes:
        # As for pip, the index of a list replaces those of the worker. uv would prefer its own.
        pip |= {"index-url": indexes[-1], "extra-index-url": ""}
    found = dict(env)
    for key, names in _SAME.items():
        if value := pip.get(key):
            found |= dict.fromkeys(names, os.path.expanduser(value))
    if any(pip.get(key) for key in (*_INDEX_KEYS, "find-links", "proxy")):
        found |= _authorities(found)
    if more := pip.get("extra-index-url", "").split():
        found["UV_EXTRA_INDEX_URL"] = " ".join([*extras, *more])
        if not extras:
            # pip's settings have no order: it takes the best version of all indexes.
            found.setdefault("UV_INDEX_STRATEGY", "unsafe-best-match")
    arguments = ["--no-index"] if _is_true(pip.get("no-index", "")) else []
    links = map(os.path.expanduser, pip.get("find-links", "").split())
    # pip skips a folder that does not exist, and uv fails.
    if usable := [link for link in links if "://" in link or os.path.exists(link)]:
        found.setdefault("UV_FIND_LINKS", ",".join(usable))
    return found, arguments


def has_own_index(env: Mapping[str, str]) -> bool:
    """Returns True if uv has other sources than PyPI. `env` comes from `for_uv`."""
    return bool(_uv_index_source(env) or env.get("UV_FIND_LINKS"))


def _authorities(env: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables with which uv trusts the authorities that pip trusts. By itself it
    knows only a built-in list, without the authority of a company's index."""
    if any(env.get(name) for name in ("SSL_CERT_FILE", "SSL_CERT_DIR", *_SYSTEM_CERTS)):
        return {}
    if bundle := env.get("REQUESTS_CA_BUNDLE") or env.get("CURL_CA_BUNDLE"):
        return {"SSL_CERT_DIR" if os.path.isdir(bundle) else "SSL_CERT_FILE": bundle}
    return dict.fromkeys(_SYSTEM_CERTS, "1") if any(SYSTEM_STORE.glob("*")) else {}


def describe_index(installer: str, env: Mapping[str, str]) -> str:
    """Returns where `installer` finds packages, without URLs, which may contain passwords. Raises
    ValueError."""
    pip = _pip(env)
    sources = [
        source
        for key, (text, source) in pip.items()
        if key in _INDEX_KEYS and (key != "no-index" or _is_true(text))
    ]
    of_pip = " and ".join(dict.fromkeys(sources))
    of_uv = _uv_index_source(env)
    used, ignored = (of_uv, of_pip) if installer == "uv" and of_uv else (of_pip, of_uv)
    text = f"with the index settings in {used}" if used else "from PyPI"
    return f"{text}; those in {ignored} are not used" if ignored else text


def _pip(env: Mapping[str, str]) -> dict[str, tuple[str, str]]:
    """Returns the settings of pip that are passed to uv, each with its file or variable."""
    sections: dict[str, dict[str, tuple[str, str]]] = {"global": {}, "install": {}}
    for file in _pip_files(env):
        parser = configparser.RawConfigParser()
        try:
            parser.read(file, "utf-8-sig")
        except (configparser.Error, UnicodeDecodeError) as error:
            # The text of the error quotes the line, which may contain a password.
            raise ValueError(f"{file} cannot be read ({type(error).__name__})") from None
        for name, settings in sections.items():
            for key, text in parser.items(name) if parser.has_section(name) else ():
                settings[key.replace("_", "-").removeprefix("--")] = text, str(file)
    variables = {
        name[4:].lower().replace("_", "-"): (text, name)
        for name, text in env.items()
        if name.startswith("PIP_")
    }
    return {
        key: (" ".join(text.split()), source)
        for settings in (*sections.values(), variables)
        for key, (text, source) in settings.items()
        if key in _PASSED and text.strip()
    }


def _pip_files(env: Mapping[str, str]) -> list[Path]:
    """Returns the files that pip reads. A later one overrides those before it."""
    named = env.get("PIP_CONFIG_FILE")
    if named == os.devnull:
        return []
    files = [*(folder / "pip/pip.conf" for folder in _system_folders(env)), Path("/etc/pip.conf")]
    if not (named and os.path.exists(named)):
        files += [_home(env) / ".pip/pip.conf", _user_folder(env) / "pip/pip.conf"]
    return [*files, SITE_CONFIG, *([Path(named)] if named else [])]


def _uv_index_source(env: Mapping[str, str]) -> str:
    """Returns the variable or file that names an index for uv, or ""."""
    for name in _UV_VARIABLES:
        if env.get(name):
            return name
    return _find_uv_setting(env, _INDEX_KEYS)


def is_uv_offline(env: Mapping[str, str]) -> bool:
    """Returns True if a variable or a `uv.toml` keeps uv away from the network."""
    return _is_true(env.get("UV_OFFLINE", "")) or bool(_find_uv_setting(env, ("offline",)))


def _find_uv_setting(env: Mapping[str, str], keys: Collection[str]) -> str:
    """Returns the first of uv's files that sets one of the keys, or ""."""
    folders = (_user_folder(env), *_system_folders(env), Path("/etc"))
    own, *system = (folder / "uv/uv.toml" for folder in folders)
    # Of the system's files uv reads only the first.
    files = [own, *[file for file in system if os.path.isfile(file)][:1]]
    if _is_true(env.get("UV_NO_CONFIG", "")):
        files = []
    for file in [Path(named)] if (named := env.get("UV_CONFIG_FILE")) else files:
        with suppress(OSError, ValueError):  # uv reports a damaged file itself.
            settings = load_toml(file.read_text("utf-8-sig"))
            for table in (settings, settings.get("pip")):
                if isinstance(table, dict) and any(table.get(key) for key in keys):
                    return str(file)
    return ""


def _home(env: Mapping[str, str]) -> Path:
    return Path(env.get("HOME") or os.path.expanduser("~"))


def _user_folder(env: Mapping[str, str]) -> Path:
    return Path(env.get("XDG_CONFIG_HOME") or _home(env) / ".config")


def _system_folders(env: Mapping[str, str]) -> list[Path]:
    return [Path(each) for each in (env.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":") if each]


def _is_true(text: str) -> bool:
    return text.lower() in ("1", "y", "yes", "t", "true", "on")
