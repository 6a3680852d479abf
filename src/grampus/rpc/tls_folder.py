"""Reads and writes the keys and certificates of a node in DIR/tls.

    ca.pem         certificate of the cluster's authority; with it, others can trust its servers
    ca-old.pem     what ca.pem was before this server renewed it by itself; clients may have copies
    ca-key.pem     private key of the authority, on servers only
    node-key.pem   private key of this node, created once
    node.pem       certificate of this node, followed by that of the authority

Each file is written under another name, synced and renamed, so that a crash leaves the old or the
new one. Because a node keeps its key, a renewal replaces only certificates, after the new ones
were checked. If data from another node contains more than was checked, the rest is not written. All
files but the authority's certificates are readable by their owner only; a key that others can read
is not used.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path

from grampus.errors import FolderError
from grampus.rpc.certificates import (
    Authority,
    BadCertificate,
    attached_authority,
    authority_hash,
    certificate_request,
    check_issued,
    check_usable,
    create_authority,
    date_problem,
    first_certificate,
    is_same_authority,
    key_hash,
    new_key,
    read_request,
    renewal_due,
    request_key,
    subject_of_pem,
    validity,
)
from grampus.rpc.subject import SERVER, Subject
from grampus.storage import secret_file

log = logging.getLogger("grampus.rpc")

_CA, _CA_KEY, _NODE, _NODE_KEY = "ca.pem", "ca-key.pem", "node.pem", "node-key.pem"
_OLD_CA = "ca-old.pem"
#: A server renews the authority by itself when it has this long left, in ms. Workers ask for it
#: when half of that has passed.
AUTHORITY_RESERVE_MS = 30 * 86_400_000


class TlsFolder:
    """DIR/tls of one node. Every method may raise FolderError."""

    def __init__(self, data: Path) -> None:
        self.path = data / "tls"

    @property
    def ca(self) -> Path:
        return self.path / _CA

    @property
    def certificate(self) -> Path:
        return self.path / _NODE

    @property
    def key(self) -> Path:
        return self.path / _NODE_KEY

    @property
    def ready(self) -> bool:
        """True if the node has a certificate."""
        return self.certificate.exists()

    def found(self, cluster: str, name: str, hosts: Sequence[str], now: int) -> None:
        """Creates the authority, if there is none, and the certificate of this first server."""
        if not self.ca.exists():
            certificate, key = create_authority(cluster, now)
            self._write(_CA_KEY, key)
            # The authority counts as created once its certificate exists, so the key is written
            # first.
            self._write(_CA, certificate, 0o644)
        self.refresh_authority(now)
        self.issue_own(cluster, name, hosts, now)

    def refresh_authority(self, now: int) -> bool:
        """Renews the authority if it isn't valid, or not for long. Returns True if it did."""
        authority = self.authority()
        if _lasts(authority.pem, now):
            return False
        if validity(authority.pem)[0] <= now:
            self._write(_OLD_CA, authority.pem, 0o644)
        self._write(_CA, authority.reissue(now), 0o644)
        log.warning(
            "the certificate authority was renewed, because %s: give clients the new %s",
            date_problem(authority.pem, now) or "it expires soon", self.ca,
        )  # fmt: skip
        return True

    def adopt_authority(self, renewed: bytes, now: int) -> bool:
        """Stores the certificate of an admin's renewal, unless it is outdated or belongs to the
        cluster from which this one was restored. Returns True if ca.pem has changed."""
        known = self._read(_CA)
        if renewed == known or not (is_same_authority(renewed, known) and _lasts(renewed, now)):
            return False
        (self.path / _OLD_CA).unlink(missing_ok=True)
        self._write(_CA, renewed, 0o644)
        return True

    def old_authority(self) -> bytes:
        """Returns ca-old.pem, or b""."""
        return self._read(_OLD_CA) if (self.path / _OLD_CA).exists() else b""

    def date_problem(self, now: int) -> str:
        """Returns why other nodes would refuse this one's certificates now, or ""."""
        if problem := date_problem(self._own(), now):
            return problem
        problem = date_problem(self._read(_CA), now)
        return problem and f"its authority isn't valid: {problem}"

    def issue_own(self, cluster: str, name: str, hosts: Sequence[str], now: int) -> None:
        """Issues a new certificate for this server by the authority in this folder."""
        made = self.authority().issue(self.request(), cluster, SERVER, name, hosts, now)
        self._write(_NODE, made)

    def install(
        self, certificate: bytes, ca: bytes, expected: Subject, ca_key: bytes = b""
    ) -> None:
        """Writes the certificate that a server has issued for `request()`. Writes nothing unless
        certificate, authority and keys belong together.
        """
        try:
            ca = first_certificate(ca)
            certificate = self._fitting(certificate, ca, expected)
            if ca_key:
                Authority(ca, ca_key)
            if self.ca.exists() and authority_hash(self._read(_CA)) != authority_hash(ca):
                raise BadCertificate("it was issued by another authority than that in the folder")
        except BadCertificate as error:
            raise _unusable(error) from error
        if ca_key:
            self._write(_CA_KEY, ca_key)
        self._write(_CA, ca, 0o644)
        self._write(_NODE, certificate + ca)

    def renew(self, certificate: bytes, now: int) -> None:
        """Replaces the certificate by a newer one for the same subject, and the authority by the
        renewed one that comes with it.

        Writes nothing unless the new one is valid now, and at least as long as the old one.
        """
        old = self.subject()
        try:
            ca = known = first_certificate(self._read(_CA))
            attached = attached_authority(certificate)
            if is_same_authority(attached, known) and not date_problem(attached, now):
                ca = max(known, attached, key=lambda each: validity(each)[1])
            certificate = self._fitting(certificate, ca, old)
            check_usable(certificate, old.role, now)
            if validity(certificate)[1] < self.ends():
                raise BadCertificate(
                    "it expires before the one in use: is the clock of the issuing server right?"
                )
        except BadCertificate as error:
            raise _unusable(error) from error
        if ca != known:
            self._write(_CA, ca, 0o644)
        self._write(_NODE, certificate + ca)

    def _fitting(self, certificate: bytes, ca: bytes, expected: Subject) -> bytes:
        """Returns the first certificate in a PEM if the authority has issued it for the subject and
        the key of this node. Raises BadCertificate.
        """
        check_issued(certificate, ca)
        subject = subject_of_pem(certificate)
        if subject != expected or subject.key != request_key(self.request()):
            raise BadCertificate(f"it is for {subject}, not for {expected} with its key")
        return first_certificate(certificate)

    def request(self) -> bytes:
        """Returns a certificate request for the node's key, which is created if there is none."""
        if not self.key.exists():
            self._write(_NODE_KEY, new_key())
        try:
            return certificate_request(self._read(_NODE_KEY))
        except BadCertificate as error:
            raise FolderError(f"{self.key} is damaged: {error}") from error

    def authority(self) -> Authority:
        """Returns the authority, to issue certificates. On servers only."""
        try:
            return Authority(self._read(_CA), self._read(_CA_KEY))
        except BadCertificate as error:
            raise FolderError(
                f"{self.path} cannot issue certificates: {error}; copy {_CA} and {_CA_KEY} from"
                " another server of the cluster"
            ) from error

    @property
    def has_authority(self) -> bool:
        return (self.path / _CA_KEY).exists()

    def authority_certificate(self) -> bytes:
        return self._read(_CA)

    def authority_key(self) -> bytes:
        """Returns the private key of the authority, for another server that joins."""
        return self._read(_CA_KEY)

    def subject(self) -> Subject:
        """Returns the subject of the node's certificate."""
        return subject_of_pem(self._own())

    def ends(self) -> int:
        """Returns the end of validity of the node's certificate, in wall milliseconds."""
        return validity(self._own())[1]

    def renewal_due(self) -> int:
        """Returns the time from which the certificate should be renewed, in wall milliseconds."""
        authority_due = validity(self._read(_CA))[1] - AUTHORITY_RESERVE_MS // 2
        return min(renewal_due(self._own()), authority_due)

    def _own(self) -> bytes:
        """Returns the node's certificate after checking that it is one."""
        certificate = self._read(_NODE)
        try:
            subject_of_pem(certificate)
        except BadCertificate as error:
            raise FolderError(
                f"{self.certificate} is damaged: {error}; restore it, or let the node join again"
            ) from error
        return certificate

    def check(self) -> None:
        """Checks that all files that a connection needs exist and are valid, and that the
        certificate belongs to the key of this node.
        """
        subject = self.subject()
        if subject.key != key_hash(read_request(self.request())):
            raise FolderError(f"{self.certificate} is not for the key in {self.key}")
        try:
            authority_hash(self._read(_CA))
        except BadCertificate as error:
            raise FolderError(f"{self.ca} is damaged: {error}; copy it from a server") from error

    def _read(self, name: str) -> bytes:
        return secret_file.read(self.path / name, public=name in (_CA, _OLD_CA))

    def _write(self, name: str, content: bytes, mode: int = 0o600) -> None:
        try:
            self.path.mkdir(mode=0o700, exist_ok=True)
        except OSError as error:
            raise FolderError(f"{self.path} cannot be created: {error.strerror}") from error
        secret_file.write(self.path / name, content, mode)


def _lasts(authority: bytes, now: int) -> bool:
    start, end = validity(authority)
    return start <= now < end - AUTHORITY_RESERVE_MS


def _unusable(error: BadCertificate) -> FolderError:
    return FolderError(f"the certificate that was issued cannot be used: {error}")
