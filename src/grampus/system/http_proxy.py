"""Finds the HTTP proxy for a host, and words the CONNECT request that opens a tunnel through it.

The variables mean the same as for curl. The proxy sees the host and the port, and then only TLS.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable, Mapping
from ipaddress import ip_address, ip_network
from urllib.parse import unquote, urlsplit

MAX_ANSWER_BYTES = 16 * 1024
_LOOPBACK = "127.0.0.1"
_PROXY_VARIABLES = (
    *("http_proxy", "https_proxy", "ftp_proxy", "all_proxy"),
    *("HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "ALL_PROXY"),
)
_CHECK_LOGIN = "; check the login in HTTPS_PROXY=http://USER:PASSWORD@HOST:PORT"
_ADVICE = {
    403: "; ask its administrator to allow CONNECT to this port",
    401: _CHECK_LOGIN,
    407: _CHECK_LOGIN,
}


class ProxyError(OSError):
    """The proxy opens no tunnel. The text never contains its password."""


class HttpProxy:
    def __init__(self, url: str) -> None:
        """Raises ProxyError."""
        scheme, _, rest = (url if "://" in url else f"http://{url}").partition("://")
        # A URL parser would end the password at a "#", "/" or "?", and take the user for the host.
        login, _, place = rest.rpartition("@")
        try:
            parts = urlsplit(f"{scheme}://{place}")
            self.host, self.port = parts.hostname or "", parts.port or 80
        except ValueError:
            parts = None
        if parts is None or parts.scheme != "http" or not self.host:
            raise ProxyError("HTTPS_PROXY must have the form http://[USER:PASSWORD@]HOST:PORT")
        self._login = ""
        if login:
            login = unquote(login if ":" in login else f"{login}:")
            self._login = f"Proxy-Authorization: Basic {b64encode(login.encode()).decode()}\r\n"

    def __str__(self) -> str:
        return f"the proxy {_authority(self.host, self.port)}"

    def request(self, host: str, port: int) -> bytes:
        target = _authority(host if host.isascii() else host.encode("idna").decode(), port)
        return f"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{self._login}\r\n".encode()

    def is_open(self, answer: bytearray, received: bytes) -> bool:
        """Adds what was received to `answer`. Returns True once the tunnel is open, and False if
        more has to be read. Raises ProxyError."""
        answer += received
        if b"\n\n" not in answer.replace(b"\r", b""):
            if not received or len(answer) > MAX_ANSWER_BYTES:
                raise ProxyError(f"{self} gives no valid answer to CONNECT")
            return False
        version, _, rest = answer.partition(b" ")
        if not (version.startswith(b"HTTP/") and rest[:3].isdigit()):
            raise ProxyError(f"{self} gives no valid answer to CONNECT")
        if not 200 <= (status := int(rest[:3])) < 300:
            raise ProxyError(f"{self} answers CONNECT with {status}{_ADVICE.get(status, '')}")
        return True


def _authority(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def proxy_url(scheme: str, host: str, port: int | None, environ: Mapping[str, str]) -> str:
    """Returns the value of `http_proxy`, `https_proxy` or `all_proxy`. Returns "" without one, or
    if `no_proxy` excludes the host."""
    if _is_excluded(host.lower(), port, _variable(environ, "no_proxy")):
        return ""
    return _variable(environ, f"{scheme}_proxy") or _variable(environ, "all_proxy")


def proxy_variables(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables that name a proxy."""
    return {name: environ[name] for name in _PROXY_VARIABLES if environ.get(name)}


def proxy_exceptions(environ: Mapping[str, str], urls: Iterable[str] = ()) -> dict[str, str]:
    """Returns the variables that keep requests away from a proxy if it could read their tokens:
    those to 127.0.0.1, and to `urls` without TLS. Most programs make no exception by themselves."""
    plain = (urlsplit(url).hostname for url in urls if url.startswith("http://"))
    direct = dict.fromkeys([_LOOPBACK, *filter(None, plain)])
    # wget reads only `no_proxy`. But that would hide a NO_PROXY which the task's script sets, so
    # without a proxy there is only the name in upper case.
    has_both = "no_proxy" in environ or proxy_variables(environ)
    changed = {}
    for name in ("no_proxy", "NO_PROXY") if has_both else ("NO_PROXY",):
        hosts = environ.get(name) or environ.get(name.swapcase(), "")
        if hosts.strip() != "*":  # It means all hosts only if it stands alone.
            known = hosts.replace(",", " ").split()
            hosts = ",".join(filter(None, [hosts, *(x for x in direct if x not in known)]))
        changed[name] = hosts
    return changed


def _variable(environ: Mapping[str, str], name: str) -> str:
    """Returns a variable. The name in lower case takes precedence, even if its value is empty."""
    return environ.get(name, environ.get(name.upper(), "")).strip()


def _is_excluded(host: str, port: int | None, exceptions: str) -> bool:
    """`exceptions` is the value of `no_proxy`, which lists hosts, domains with their subdomains,
    addresses and networks, or `*`."""
    for entry in exceptions.replace(",", " ").lower().split():
        name, colon, number = entry.rpartition(":")
        if colon and number.isdecimal() and (name.endswith("]") or ":" not in name):
            if int(number) != port:
                continue
            entry = name
        entry = entry.strip("[]").lstrip("*").lstrip(".") or entry
        if entry == "*" or host == entry or host.endswith(f".{entry}"):
            return True
        if _is_within(host, entry):
            return True
    return False


def _is_within(host: str, network: str) -> bool:
    try:
        return ip_address(host) in ip_network(network, strict=False)
    except ValueError:
        return False
