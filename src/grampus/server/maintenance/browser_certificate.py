"""Reads a certificate that browsers trust, for the HTTP API. The settings `tls_certificate` and
`tls_key` name its files.

With it the API has two certificates. A client that connects to a host name in this certificate gets
it (by SNI). All others get the one of the cluster's own authority, so commands that trust this
authority and use another name or an IP address continue to work.

The files are read again when they change, so a renewal needs no restart. While they cannot be used,
for example because only one of them is new yet, the API keeps the certificate that it has.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from pathlib import Path

from cryptography import x509
from cryptography.x509 import DNSName, SubjectAlternativeName

from grampus.domain.cluster.expiry import Expiring
from grampus.errors import UsageError
from grampus.rpc.certificates import validity

log = logging.getLogger("grampus.server")

#: Time between two checks whether the files have changed, in seconds.
CHECK_INTERVAL_S = 60.0


class BrowserCertificate:
    def __init__(self, certificate: Path, key: Path | None) -> None:
        """Both are PEM files. `key` is None if the key is in the same file as the certificate.
        Raises UsageError if they cannot be used."""
        self._certificate = certificate
        self._key = key
        self._versions = self._read_versions()
        self._context, self._names, self._validity = self._load()

    @property
    def names(self) -> frozenset[str]:
        """The host names in the certificate, in lower case."""
        return frozenset(self._names)

    @property
    def expiring(self) -> Expiring:
        """The dates of the certificate in use, which isn't the file's if that can't be used."""
        name = min(self._names, default=self._certificate.name)
        return Expiring("certificate", name, *self._validity)

    def covers(self, host: str) -> bool:
        """Returns True if the certificate names this host. A `*` stands for one label."""
        host = host.lower()
        return bool({host, f"*.{host.partition('.')[2]}"} & self._names)

    def add_to(self, context: ssl.SSLContext) -> None:
        """Makes connections of `context` use this certificate for its names."""

        def choose(connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> None:
            if name is not None and self.covers(name):
                connection.context = self._context

        context.sni_callback = choose

    async def run(self) -> None:
        """Reads the files again when they change. Runs until it is cancelled."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            await asyncio.to_thread(self.reload_if_changed)

    def reload_if_changed(self) -> None:
        versions = self._read_versions()
        if versions == self._versions:
            return
        try:
            self._context, self._names, self._validity = self._load()
        except UsageError as error:
            log.warning("the API keeps its present certificate for browsers: %s", error)
        else:
            log.info("the API uses the new certificate for browsers in %s", self._certificate)
        self._versions = versions

    def _read_versions(self) -> list[tuple[int, int, int]]:
        """Returns inode, size and modification time of both files, zeros for a missing one. At
        least one of these changes with each new version of a file."""
        found = []
        for path in (self._certificate, self._key or self._certificate):
            try:
                status = path.stat()
                found.append((status.st_ino, status.st_size, status.st_mtime_ns))
            except OSError:
                found.append((0, 0, 0))
        return found

    def _load(self) -> tuple[ssl.SSLContext, set[str], tuple[int, int]]:
        """Returns a new context, and the names and dates of the certificate. Raises UsageError."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        try:
            # The password prevents a question on the terminal if the key is encrypted.
            context.load_cert_chain(self._certificate, self._key, password="")
            pem = self._certificate.read_bytes()
            read = x509.load_pem_x509_certificate(pem)
            names = read.extensions.get_extension_for_class(SubjectAlternativeName).value
        except (OSError, ValueError, x509.ExtensionNotFound) as error:
            raise UsageError(
                f"the certificate {self._certificate} (setting tls_certificate) cannot be used with"
                f" the key in {self._key or self._certificate} (tls_key): {error}. Both have to be"
                " PEM, and the key must have no password"
            ) from error
        return context, {name.lower() for name in names.get_values_for_type(DNSName)}, validity(pem)
