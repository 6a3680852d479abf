"""Configures TLS for the connections between nodes, and identifies the node at the other side.

Only TLS 1.3 is used, without session resumption, so every connection authenticates both sides.
Both sides trust only the authority of their cluster. A server always presents a certificate and
requests one. A client without a certificate may only join; `greet` enforces that. A client sends
nothing before it knows that the other side is a server of its cluster. It recognizes a server by
the role in the certificate and not by a host name, because it may use any server of the cluster.
"""

from __future__ import annotations

import ssl

from grampus.errors import FolderError, Refused
from grampus.rpc.certificates import BadCertificate, subject_of
from grampus.rpc.subject import SERVER, Subject
from grampus.rpc.tls_context import node_context
from grampus.rpc.tls_folder import TlsFolder


class Untrusted(Refused):
    """The other side is not a node with which this node may communicate."""


class Tls:
    """TLS contexts with which `Server` and `connect` encrypt connections, and the checks that
    identify the other side.
    """

    def __init__(self, client: ssl.SSLContext, server: ssl.SSLContext | None, cluster: str) -> None:
        self.client = client
        self.server = server
        #: Certificates of other clusters are rejected; empty as long as the cluster is not known.
        self._cluster = cluster

    def caller(self, session: ssl.SSLObject) -> Subject | None:
        """Returns the subject of a client that has connected to this server; None if it has no
        certificate.

        Raises Untrusted.
        """
        certificate = session.getpeercert(binary_form=True)
        return None if certificate is None else self._read(certificate)

    def callee(self, session: ssl.SSLObject) -> Subject | None:
        """Returns the subject of the server that was reached. Raises Untrusted when it is not a
        server of this cluster.

        Returns None when the server was not verified: then no secret may be sent.
        """
        if self.client.verify_mode is ssl.CERT_NONE:
            return None
        certificate = session.getpeercert(binary_form=True)
        if certificate is None:
            raise Untrusted("it has presented no certificate")
        subject = self._read(certificate)
        if subject.role != SERVER:
            raise Untrusted(f"it is {subject}, not a server")
        return subject

    def _read(self, certificate: bytes) -> Subject:
        try:
            subject = subject_of(certificate)
        except BadCertificate as error:
            raise Untrusted(str(error)) from error
        if self._cluster and subject.cluster != self._cluster:
            raise Untrusted(f"it is {subject}, but this is cluster {self._cluster}")
        return subject


class NodeTls(Tls):
    """TLS of a node that has its certificate in DIR/tls."""

    def __init__(self, folder: TlsFolder) -> None:
        """Raises FolderError when the files cannot be used."""
        folder.check()
        self.folder = folder
        self.subject = folder.subject()
        client = node_context(ssl.PROTOCOL_TLS_CLIENT, folder.authority_certificate())
        server = node_context(ssl.PROTOCOL_TLS_SERVER, folder.authority_certificate())
        # Clients would reject the certificate of a worker.
        serves = self.subject.role == SERVER
        super().__init__(client, server if serves else None, self.subject.cluster)
        self.reload()

    def reload(self) -> None:
        """Uses the certificates that are in the folder now for all later connections. OpenSSL keeps
        the earlier certificate of the authority too, and picks one that is valid."""
        authority = self.folder.authority_certificate().decode("ascii")
        for context in (self.client, self.server):
            if context is not None:
                context.load_verify_locations(cadata=authority)
                _load_chain(context, self.folder)


def pinned_tls(authority: bytes) -> Tls:
    """Returns the TLS of a node without a certificate that knows the authority to trust (PEM)."""
    return Tls(node_context(ssl.PROTOCOL_TLS_CLIENT, authority), None, "")


def unverified_tls() -> Tls:
    """Returns TLS that trusts any server. It may only be used to request the certificate of the
    authority.
    """
    context = node_context(ssl.PROTOCOL_TLS_CLIENT, None)
    context.verify_mode = ssl.CERT_NONE
    return Tls(context, None, "")


class Https:
    """TLS of the HTTP API. Its users present a token, not a certificate."""

    def __init__(self, folder: TlsFolder) -> None:
        """Raises FolderError."""
        folder.check()
        self._folder = folder
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.minimum_version = ssl.TLSVersion.TLSv1_2
        self.reload()

    def reload(self) -> None:
        """Uses the certificate that is in the folder now for all later connections."""
        _load_chain(self.context, self._folder)


def _load_chain(context: ssl.SSLContext, folder: TlsFolder) -> None:
    """Raises FolderError."""
    try:
        context.load_cert_chain(folder.certificate, folder.key)
    except OSError as error:
        raise FolderError(f"the certificate in {folder.path} cannot be used: {error}") from error
