"""Creates, issues and checks the keys and certificates of a cluster. All of them are bytes.

Every cluster has its own authority, created with the cluster, and trusts no other. A certificate
names a node of one cluster (`Subject`); that of a worker cannot be used by a server. The key of a
node is created once, with its data folder, and never leaves it: a renewal issues a new certificate
for the same key.

`now` is wall time in milliseconds. Random numbers for keys and signatures come from the library.
`tls_folder` reads and writes the files, `tls` uses them for connections.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from grampus.errors import InvalidInput, Problem
from grampus.rpc.subject import SERVER, Subject, read_subject

_DAY_MS = 86_400_000
AUTHORITY_LIFETIME_MS = 3650 * _DAY_MS
NODE_LIFETIME_MS = 365 * _DAY_MS
#: Validity begins this long before a certificate is issued, because clocks of machines differ.
#: A day covers a clock that was set to local time instead of UTC.
CLOCK_SKEW_MS = _DAY_MS
#: The same for the authority, because clients keep their copies of it.
AUTHORITY_SKEW_MS = 365 * _DAY_MS
#: Names and addresses of a node on its own machine.
LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1")
#: Longest certificate request in bytes, and longest list of hosts.
MAX_REQUEST_BYTES = 4096
MAX_HOSTS = 32


class BadCertificate(InvalidInput):
    """Bytes that are not a certificate, key or certificate request, or one that must not be used
    here.
    """

    def __init__(self, what: str) -> None:
        super().__init__([Problem(what)])


class Authority:
    """The certificate authority of one cluster, with its private key."""

    def __init__(self, certificate: bytes, key: bytes) -> None:
        """Takes both as PEM. Raises BadCertificate, also when they do not belong together."""
        self.pem = certificate
        self._certificate = _load(certificate)
        self._key = _load_key(key)
        if self._certificate.public_key() != self._key.public_key():
            raise BadCertificate("the key does not belong to the certificate of the authority")

    @property
    def hash(self) -> str:
        """The `key_hash` of the authority, which join tokens contain."""
        return key_hash(self._certificate.public_key())

    def reissue(self, now: int) -> bytes:
        """Returns a certificate of the authority with new dates. Name and key stay, so whoever
        trusts the old one or the new one accepts all that either has issued."""
        return _sign_authority(self._certificate.subject, self._key, now)

    def issue(
        self, request: bytes, cluster: str, role: str, name: str, hosts: Sequence[str], now: int
    ) -> bytes:
        """Returns a certificate for the key of `request`, as PEM, followed by that of the
        authority.

        Of the request, only the key is used, and the signature, which proves that the requester has
        the private key. `hosts` are names and addresses of a server. Raises BadCertificate.
        """
        public = read_request(request)
        subject = Subject(cluster, role, name, key_hash(public))
        if read_subject(subject.uri, subject.key) != subject:
            raise BadCertificate(f"a certificate cannot be issued for {subject}")
        names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(subject.uri)]
        if role == SERVER:
            names += _host_names([*LOCAL_HOSTS, *hosts])
        return self._sign(public, f"{role} {name}", names, _uses(role), now)

    def issue_for_pages(self, request: bytes, name: str, hosts: Sequence[str], now: int) -> bytes:
        """Returns a certificate for a process that only serves HTTPS at `hosts`. It names no node,
        so no node accepts it. A host may be `*.DOMAIN`. Raises BadCertificate."""
        wildcards = [host for host in hosts if host.startswith("*.") and _is_host(host[2:])]
        names = _host_names([*LOCAL_HOSTS, *(host for host in hosts if host not in wildcards)])
        names += map(x509.DNSName, wildcards)
        return self._sign(
            read_request(request), name, names, [ExtendedKeyUsageOID.SERVER_AUTH], now
        )

    def _sign(
        self,
        public: ec.EllipticCurvePublicKey,
        name: str,
        names: Sequence[x509.GeneralName],
        uses: Sequence[x509.ObjectIdentifier],
        now: int,
    ) -> bytes:
        end = min(_time(now + NODE_LIFETIME_MS), self._certificate.not_valid_after_utc)
        if end <= _time(now):
            raise BadCertificate(f"the certificate of the authority expired on {end:%Y-%m-%d}")
        subject = _common_name(name)
        built = (
            _builder(subject, self._certificate.subject, public, now - CLOCK_SKEW_MS, end)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_key_usage(signs_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
                critical=False,
            )
            .sign(self._key, hashes.SHA256())
        )
        return built.public_bytes(Encoding.PEM) + self.pem


def create_authority(cluster: str, now: int) -> tuple[bytes, bytes]:
    """Returns certificate and private key of a new authority, as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    return _sign_authority(_common_name(f"grampus {cluster}"), key, now), _key_pem(key)


def _sign_authority(name: x509.Name, key: ec.EllipticCurvePrivateKey, now: int) -> bytes:
    end = _time(now + AUTHORITY_LIFETIME_MS)
    certificate = (
        _builder(name, name, key.public_key(), now - AUTHORITY_SKEW_MS, end)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_key_usage(signs_certificates=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(Encoding.PEM)


def new_key() -> bytes:
    """Returns a private key for a node, as PEM."""
    return _key_pem(ec.generate_private_key(ec.SECP256R1()))


def certificate_request(key: bytes) -> bytes:
    """Returns a certificate request (DER) for a private key. Raises BadCertificate."""
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return request.sign(_load_key(key), hashes.SHA256()).public_bytes(Encoding.DER)


def read_request(request: bytes) -> ec.EllipticCurvePublicKey:
    """Returns the public key of a certificate request. Raises BadCertificate, also when the
    requester does not have the private key.
    """
    if len(request) > MAX_REQUEST_BYTES:
        raise BadCertificate(f"a certificate request has at most {MAX_REQUEST_BYTES} bytes")
    try:
        read = x509.load_der_x509_csr(request)
        key = read.public_key()
        valid = read.is_signature_valid
    except (ValueError, UnsupportedAlgorithm, InvalidSignature):
        raise BadCertificate("the data is not a certificate request") from None
    if not valid or not isinstance(key, ec.EllipticCurvePublicKey):
        raise BadCertificate(
            "a certificate request must be signed with its own key, on the curve P-256"
        )
    if not isinstance(key.curve, ec.SECP256R1):
        raise BadCertificate("certificates are only issued for keys on the curve P-256")
    return key


def request_key(request: bytes) -> str:
    """Returns the `key_hash` of the key in a certificate request. Raises BadCertificate."""
    return key_hash(read_request(request))


def authority_hash(certificate: bytes) -> str:
    """Returns the `key_hash` of the first certificate in a PEM. Raises BadCertificate."""
    return key_hash(_load(certificate).public_key())


def first_certificate(certificate: bytes) -> bytes:
    """Returns only the first certificate of a PEM, because only that one was checked.

    Raises BadCertificate.
    """
    return _load(certificate).public_bytes(Encoding.PEM)


def attached_authority(chain: bytes) -> bytes:
    """Returns the certificate that follows the first one in a PEM, or b"". It isn't checked."""
    try:
        found = x509.load_pem_x509_certificates(chain)
    except (ValueError, UnsupportedAlgorithm):
        return b""
    return found[1].public_bytes(Encoding.PEM) if len(found) > 1 else b""


def is_same_authority(renewed: bytes, known: bytes) -> bool:
    """Returns True if `renewed` has the name and key of the authority `known`, and its
    signature."""
    try:
        check_issued(renewed, known)
        is_named_alike = _load(renewed).subject == _load(known).subject
        return is_named_alike and authority_hash(renewed) == authority_hash(known)
    except BadCertificate:
        return False


def date_problem(certificate: bytes, now: int) -> str:
    """Returns why the first certificate in a PEM isn't valid now, or ""."""
    start, end = validity(certificate)
    if now < start:
        return f"it is not valid before {_time(start):%Y-%m-%d %H:%M} UTC"
    return f"it expired on {_time(end):%Y-%m-%d %H:%M} UTC" if now >= end else ""


def check_issued(certificate: bytes, authority: bytes) -> None:
    """Raises BadCertificate unless the authority has signed the certificate."""
    try:
        _load(certificate).verify_directly_issued_by(_load(authority))
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        raise BadCertificate(
            "it is not signed by the cluster's authority: the server that issued it has another"
            " one, so compare tls/ca.pem on all servers"
        ) from None


def check_usable(certificate: bytes, role: str, now: int) -> None:
    """Raises BadCertificate unless a node of that role can use the certificate now."""
    if problem := date_problem(certificate, now):
        raise BadCertificate(f"{problem}: are the clocks of both machines right?")
    try:
        uses = set(
            _load(certificate).extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        )
    except (ValueError, x509.ExtensionNotFound):
        uses = set()
    if not uses.issuperset(_uses(role)):
        raise BadCertificate(f"its purposes do not include those of a {role}")


def key_hash(key: object) -> str:
    """Returns the SHA-256 of a public key (its SubjectPublicKeyInfo) in hexadecimal."""
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise BadCertificate("the key is not of the kind that Grampus creates")
    return hashlib.sha256(
        key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    ).hexdigest()


@lru_cache(maxsize=256)
def subject_of(certificate: bytes) -> Subject:
    """Returns the subject of a certificate (DER) whose signature was checked before.

    Raises BadCertificate when it does not name a node of a cluster.
    """
    try:
        read = x509.load_der_x509_certificate(certificate)
        names = read.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        uris = names.get_values_for_type(x509.UniformResourceIdentifier)
        key = key_hash(read.public_key())
    except (ValueError, UnsupportedAlgorithm, x509.ExtensionNotFound):
        raise BadCertificate("the certificate does not belong to a Grampus cluster") from None
    subject = read_subject(uris[0], key) if len(uris) == 1 else None
    if subject is None:
        raise BadCertificate("the certificate does not say which node of a cluster it is for")
    return subject


def subject_of_pem(certificate: bytes) -> Subject:
    """Returns the subject of the first certificate in a PEM, as `subject_of` does."""
    return subject_of(_load(certificate).public_bytes(Encoding.DER))


def validity(certificate: bytes) -> tuple[int, int]:
    """Returns the start and end of validity of the first certificate in a PEM, in ms. Raises
    BadCertificate.
    """
    read = _load(certificate)
    return _ms(read.not_valid_before_utc), _ms(read.not_valid_after_utc)


def renewal_due(certificate: bytes) -> int:
    """Returns the time, in ms, when two thirds of the validity have passed. Raises
    BadCertificate.
    """
    start, end = validity(certificate)
    return start + (end - start) * 2 // 3


def _common_name(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:64])])


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    start: int,
    end: datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_time(start))
        .not_valid_after(end)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _uses(role: str) -> list[x509.ObjectIdentifier]:
    """Returns the purposes of a certificate: that of a worker cannot be used by a server."""
    calls = ExtendedKeyUsageOID.CLIENT_AUTH
    return [calls, ExtendedKeyUsageOID.SERVER_AUTH] if role == SERVER else [calls]


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _host_names(hosts: Sequence[str]) -> list[x509.GeneralName]:
    """Returns each host once, in the form for a certificate. Raises BadCertificate for a text that
    is neither an address nor a host name.
    """
    hosts = list(dict.fromkeys(host.strip("[]").lower() for host in hosts))
    if len(hosts) > MAX_HOSTS:
        raise BadCertificate(f"a certificate names at most {MAX_HOSTS} hosts")
    names: list[x509.GeneralName] = []
    for host in hosts:
        try:
            names.append(x509.IPAddress(ipaddress.ip_address(host.partition("%")[0])))
        except ValueError:
            if not _is_host(host):
                raise BadCertificate(f"{host!r} is not a host name for a certificate") from None
            names.append(x509.DNSName(host))
    return names


def _is_host(text: str) -> bool:
    labels = text.split(".")
    return len(text) <= 253 and all(
        0 < len(label) <= 63 and label.isascii() and label.replace("-", "a").isalnum()
        for label in labels
    )


def _load(pem: bytes) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(pem)
    except (ValueError, UnsupportedAlgorithm):
        raise BadCertificate("the data is not a certificate") from None


def _load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    try:
        key = load_pem_private_key(pem, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise BadCertificate("the data is not a private key") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise BadCertificate("the key is not of the kind that Grampus creates")
    return key


def _key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _time(ms: int) -> datetime:
    return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)


def _ms(time: datetime) -> int:
    return int(time.timestamp()) * 1000
