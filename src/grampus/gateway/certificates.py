"""Selects the TLS certificates for clients of the gateway, and checks those of relays."""

from __future__ import annotations

import os
import ssl
from collections.abc import Sequence

from grampus.gateway.messages import Certificate
from grampus.system.syscalls import memfd_create


class ServerCertificates:
    """The server certificates of the gateway, selected by the host name that a client sends
    (SNI)."""

    def __init__(self, certificates: Sequence[Certificate]) -> None:
        """The first certificate is used for all names that no other one has."""
        #: TLS context of the listening socket. It stays the same when the certificates change.
        self.context = _server_context()
        self.context.sni_callback = self._choose
        self._by_name: dict[str, ssl.SSLContext] = {}
        self.replace(certificates)

    def replace(self, certificates: Sequence[Certificate]) -> None:
        """Uses other certificates for later connections."""
        default, *others = certificates
        _load(self.context, default)
        by_name: dict[str, ssl.SSLContext] = {}
        for each in others:
            context = _server_context()
            _load(context, each)
            by_name |= dict.fromkeys(each.names, context)
        self._by_name = by_name

    def _choose(self, connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> None:
        if name and self._by_name:
            host = name.lower()
            found = self._by_name.get(host) or self._by_name.get(f"*.{host.partition('.')[2]}")
            if found is not None:
                connection.context = found


def _server_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    return context


def _load(context: ssl.SSLContext, certificate: Certificate) -> None:
    """Loads a certificate through a file in memory, because Python reads certificates from files
    only."""
    file = memfd_create("certificate")
    try:
        with open(file, "wb", closefd=False) as writer:
            writer.write(certificate.key + b"\n" + certificate.chain)
        context.load_cert_chain(f"/proc/self/fd/{file}")
    finally:
        os.close(file)


class RelayTls:
    """The TLS client context for connections to relays, and the check of their certificates."""

    def __init__(self, authority: bytes) -> None:
        self._authority = authority
        # The certificate of a worker names no host, and was not issued for servers. So the check of
        # the TLS library would refuse it, and `check` does it.
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.minimum_version = ssl.TLSVersion.TLSv1_3
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE

    def check(self, connection: ssl.SSLObject, worker: str, now: int) -> None:
        """Checks that this is the relay of the worker. Raises OSError. `now` is the wall time in
        ms."""
        # Imported here, because a lone node has no relays.
        from grampus.errors import GrampusError
        from grampus.rpc import certificates
        from grampus.rpc.subject import WORKER

        shown = connection.getpeercert(binary_form=True)
        pem = ssl.DER_cert_to_PEM_cert(shown or b"").encode()
        try:
            certificates.check_issued(pem, self._authority)
            certificates.check_usable(pem, WORKER, now)
            subject = certificates.subject_of_pem(pem)
        except GrampusError as error:
            raise ConnectionError(f"the relay of {worker} cannot be trusted: {error}") from error
        if (subject.role, subject.name) != (WORKER, worker):
            raise ConnectionError(f"the relay of {worker} is {subject}")
