"""Explains TLS errors by their cause and remedy, as the messages of OpenSSL contain neither."""

from __future__ import annotations

import os
import ssl

_FOREIGN = (
    "its certificate was issued by another authority: it is not a node of this cluster, or hasn't"
    " joined it yet"
)
#: Explanations by OpenSSL's code, for certificates that this process rejected.
_VERIFY = {
    7: _FOREIGN,
    9: "its certificate is not valid yet: are the clocks of both machines right?",
    10: "its certificate has expired",
    18: _FOREIGN,
    19: _FOREIGN,
    20: _FOREIGN,
    26: "its certificate is not for this purpose: that of a worker cannot be used by a server",
}
#: Explanations by OpenSSL's name of the error, in this process or, reported by an alert, in the
#: other.
_REASONS = {
    "WRONG_VERSION_NUMBER": "it does not use TLS",
    "HTTP_REQUEST": "it does not use TLS",
    "HTTPS_PROXY_REQUEST": "it does not use TLS",
    "UNSUPPORTED_PROTOCOL": "it does not support TLS 1.3",
    "TLSV1_ALERT_PROTOCOL_VERSION": "it does not support TLS 1.3",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the authority of this node's certificate",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "it requires a certificate, and this node has none",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "it says that this node's certificate has expired",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it does not accept this node's certificate",
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE": (
        "it does not accept this node's certificate for this purpose"
    ),
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it does not accept this node's certificate",
    "UNEXPECTED_EOF_WHILE_READING": "it closed the connection unexpectedly",
}


def is_foreign(error: BaseException) -> bool:
    """Returns True if the other side's certificate comes from another authority."""
    is_rejected = isinstance(error, ssl.SSLCertVerificationError)
    return is_rejected and _VERIFY.get(getattr(error, "verify_code", 0)) is _FOREIGN


def client_fault(error: OSError) -> str:
    """Returns `tls_fault` for the handshake of an accepted connection. A client with another
    version of TLS causes another error, so one that only closes has stopped waiting."""
    if isinstance(error, ConnectionResetError | BrokenPipeError):
        return "the client has given up; if this repeats, this server or the network may be slow"
    return tls_fault(error)


def tls_fault(error: OSError) -> str:
    """Returns one line that explains an error of a TLS handshake or connection."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return _VERIFY.get(error.verify_code, f"its certificate: {error.verify_message}")
    if isinstance(error, ssl.SSLError):
        reason = error.reason or ""
        return _REASONS.get(reason, f"TLS failed: {reason.replace('_', ' ').lower() or error}")
    if isinstance(error, ConnectionResetError):
        return (
            "it ended the TLS handshake, and may be restarting; if this always happens, does it"
            " support TLS 1.3?"
        )
    if isinstance(error, ConnectionAbortedError):
        return "the TLS handshake took too long: does it support TLS?"
    return os.strerror(error.errno) if error.errno else str(error)
