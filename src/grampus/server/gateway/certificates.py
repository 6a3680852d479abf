"""Provides the certificates of the gateway. The gateway has a key of its own, because it reads
requests of strangers: an attacker who takes it over can serve pages at this host, but cannot act as
a server of the cluster.
"""

from __future__ import annotations

import logging
from pathlib import Path

from grampus.clock import Clock
from grampus.errors import GrampusError
from grampus.gateway.messages import Certificate
from grampus.rpc.address import names_of
from grampus.rpc.certificates import certificate_request, date_problem, new_key, renewal_due
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.maintenance.browser_certificate import BrowserCertificate

log = logging.getLogger("grampus.server")


class GatewayCertificates:
    def __init__(
        self,
        data: Path,
        name: str,
        host: str,
        clock: Clock,
        browser: tuple[Path, Path | None] | None,
        service_domain: str | None = None,
        more_names: tuple[str, ...] = (),
    ) -> None:
        """`name` is the name of the server, `host` the address at which the gateway listens.
        `browser` is a certificate that browsers trust, and its key, which is None if the key is in
        the same file."""
        self._folder = TlsFolder(data)
        self._name = name
        self._host = host
        self._more_names = more_names
        self._wildcard = [f"*.{service_domain}"] if service_domain else []
        self._clock = clock
        self._browser = browser
        self._own: Certificate | None = None
        self._own_due = 0
        self._of_browser: Certificate | None = None

    @property
    def authority(self) -> bytes:
        """The certificate of the cluster's authority, as PEM."""
        return self._folder.authority_certificate()

    def read(self) -> tuple[Certificate, ...]:
        """Returns the present certificates. Makes a new one when two thirds of the validity have
        passed. Raises FolderError."""
        now = self._clock.now()
        if self._own is None or now >= self._own_due or date_problem(self._own.chain, now):
            key, hosts = new_key(), [*self._wildcard, *names_of(self._host, self._more_names)]
            chain = self._folder.authority().issue_for_pages(
                certificate_request(key), f"gateway {self._name}", hosts, now
            )
            self._own, self._own_due = Certificate(chain, key), renewal_due(chain)
        if self._browser is not None:
            self._of_browser = self._read_browser_certificate(*self._browser)
        return (self._own,) if self._of_browser is None else (self._own, self._of_browser)

    def _read_browser_certificate(self, chain: Path, key: Path | None) -> Certificate | None:
        """Returns the certificate in the files, or the last one while they cannot be used."""
        try:
            found = chain.read_bytes(), (key or chain).read_bytes()
            last = self._of_browser
            if last is not None and (last.chain, last.key) == found:
                return last
            names = BrowserCertificate(chain, key).names
        except (GrampusError, OSError) as error:
            log.warning("the gateway keeps its present certificate for browsers: %s", error)
            return self._of_browser
        return Certificate(*found, tuple(sorted(names)))
