"""Provides TLS for a server that other machines can reach: for its API and for its connections to
nodes.

The server creates a new certificate at each start, for the names and addresses that the machine has
then, and renews it while it runs. So a server that was off for years can start. Clients trust the
certificate authority in DATA/tls/ca.pem, whose key never changes. The first server creates this
authority, and the other servers get its key when they join. So each of them can renew it.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from functools import partial
from pathlib import Path

from grampus.clock import Clock
from grampus.cluster.certificate_issuers import by_own_authority
from grampus.domain.cluster.expiry import Expiring
from grampus.errors import FolderError
from grampus.rpc.address import names_of
from grampus.rpc.certificates import BadCertificate, validity
from grampus.rpc.renewal import Renewal
from grampus.rpc.tls import Https, NodeTls
from grampus.rpc.tls_folder import TlsFolder
from grampus.server.maintenance.browser_certificate import BrowserCertificate
from grampus.system.side_work import keep_running

log = logging.getLogger("grampus.server")

#: Time between two checks of the dates, in seconds. The clock may be corrected at any time.
CHECK_S = 10.0


class ServerTls:
    def __init__(
        self,
        data: Path,
        cluster: str,
        name: str,
        host: str,
        clock: Clock,
        certificate: Path | None = None,
        key: Path | None = None,
        more_names: tuple[str, ...] = (),
        advertise: str | None = None,
    ) -> None:
        """`host` is the address at which the API listens. `certificate` is one that browsers trust,
        with its `key`. Raises FolderError and UsageError."""
        folder = TlsFolder(data)
        folder.found(cluster, name, names_of(host, more_names), clock.now())
        self._folder, self._clock = folder, clock
        self._issue_own = partial(folder.issue_own, cluster, name, names_of(host, more_names))
        #: TLS of all connections to nodes. They share this object, so that a renewed certificate is
        #: used by all of them.
        self.nodes = NodeTls(folder)
        self._https = Https(folder)
        issue = by_own_authority(folder, names_of(host, more_names), clock)
        self._renewal = Renewal(folder, issue, self._reload, clock)
        #: TLS of the API.
        self.context: ssl.SSLContext = self._https.context
        self._browser_certificate = (
            None if certificate is None else BrowserCertificate(certificate, key)
        )
        #: Path of the certificate authority, for clients of the same user. None if the certificate
        #: for browsers covers `host`, because then clients need only the authorities of the system.
        self.ca: Path | None = folder.ca
        if self._browser_certificate is not None:
            self._browser_certificate.add_to(self.context)
            self.ca = None if self._browser_certificate.covers(advertise or host) else folder.ca

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(keep_running("renewing the certificate", self._renewal.run))
            tasks.create_task(keep_running("checking certificates", self._keep_valid))
            if self._browser_certificate is not None:
                reloading = self._browser_certificate.run
                tasks.create_task(keep_running("reloading the certificate", reloading))

    def expiring(self) -> list[Expiring]:
        """Returns the certificates whose end needs an admin."""
        found = list_authorities(self._folder)
        if self._browser_certificate is not None:
            found.append(self._browser_certificate.expiring)
        return found

    def reissue_authority(self) -> bytes:
        return self._folder.authority().reissue(self._clock.now())

    def adopt_authority(self, renewed: bytes) -> None:
        if self._folder.adopt_authority(renewed, self._clock.now()):
            self._replace_own()

    def check_dates(self) -> None:
        now = self._clock.now()
        try:
            if self._folder.refresh_authority(now) or self._folder.date_problem(now):
                self._replace_own()
        except (BadCertificate, FolderError) as error:
            log.error("cannot check the certificates in %s: %s", self._folder.path, error)

    async def _keep_valid(self) -> None:
        while True:
            await asyncio.sleep(CHECK_S)
            self.check_dates()

    def _replace_own(self) -> None:
        self._issue_own(self._clock.now())
        self._reload()

    def _reload(self) -> None:
        self.nodes.reload()
        self._https.reload()


def list_authorities(folder: TlsFolder) -> list[Expiring]:
    found = [Expiring("ca", "ca.pem", *validity(folder.authority_certificate()))]
    if old := folder.old_authority():
        found.append(Expiring("old-ca", "ca.pem", *validity(old)))
    return found
