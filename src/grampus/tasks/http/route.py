"""Reads proxies and certificate authorities from the environment.

The variables have the same meaning as for curl and requests, so that a URL that works in a shell
works in a task too.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Mapping

import httpx

from grampus.system.http_proxy import proxy_url
from grampus.tasks.failure import TaskFailure, one_line

#: The files in which distributions keep the certificate authorities of the system. The OpenSSL of a
#: Python from conda or uv looks for them elsewhere.
_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
_FOLDER = "/etc/ssl/certs"


def authorities(environ: Mapping[str, str]) -> ssl.SSLContext:
    """Returns a TLS context with the certificate authorities that a variable names, or else those
    of the system, or else those of httpx.

    Raises TaskFailure when the file or folder of a variable cannot be used."""
    variables = ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "SSL_CERT_FILE", "SSL_CERT_DIR")
    named = next((name for name in variables if environ.get(name)), None)
    if named is not None:
        path, folder = environ[named], environ.get("SSL_CERT_DIR") or None
        try:
            if named == "SSL_CERT_DIR" or os.path.isdir(path):
                return ssl.create_default_context(capath=path)
            return ssl.create_default_context(cafile=path, capath=folder)
        except OSError as error:
            raise TaskFailure(
                f"the authorities in {path!r}, which {named} names, cannot be used: "
                f"{one_line(error)}"
            ) from None
    for path in _BUNDLES:
        if os.path.isfile(path):
            folder = _FOLDER if os.path.isdir(_FOLDER) else None
            return ssl.create_default_context(cafile=path, capath=folder)
    return httpx.create_ssl_context(trust_env=False)


def proxy_for(url: httpx.URL, environ: Mapping[str, str]) -> str | None:
    """Returns the proxy for `url` from `http_proxy`, `https_proxy` or `all_proxy`. Returns None
    without one, or if `no_proxy` excludes the host."""
    port = url.port or {"http": 80, "https": 443}.get(url.scheme)
    proxy = proxy_url(url.scheme, url.host, port, environ)
    if not proxy:
        return None
    return proxy if "://" in proxy else f"http://{proxy}"
