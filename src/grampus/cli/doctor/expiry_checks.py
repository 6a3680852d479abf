"""The check of `grampus doctor` for certificates, tokens and the newest snapshot."""

from __future__ import annotations

from datetime import UTC, datetime

from grampus.cli.doctor.finding import Finding
from grampus.cli.doctor.node_checks import checked_servers, open_client
from grampus.clock import SystemClock
from grampus.config import Config
from grampus.domain.cluster.expiry import Expiring, find_notice
from grampus.errors import GrampusError


def check_expiry(config: Config) -> Finding:
    """Reads the certificates from their files, because a node can't answer if they are invalid."""
    now = SystemClock().now()
    try:
        certificates = _read_certificates(config, now)
    except _NotValid as error:
        return Finding("expiry", "fail", *error.args)
    warnings = [notice.text for each in certificates if (notice := find_notice(each, now))]
    warnings = list(dict.fromkeys([*warnings, *_ask_node(config)]))
    if warnings:
        return Finding("expiry", "warn", "; ".join(warnings), "see grampus cluster expiry")
    dates = [f"the CA is valid until {_day(e.expires)}" for e in certificates if e.kind == "ca"]
    return Finding("expiry", "ok", "; ".join(["nothing expires soon", *dates]))


class _NotValid(Exception):
    """Its arguments are the problem and the advice."""


def _read_certificates(config: Config, now: int) -> list[Expiring]:
    if not (config.data / "tls" / "node.pem").exists():
        return []
    from grampus.rpc.certificates import validity
    from grampus.rpc.tls_folder import TlsFolder
    from grampus.server.maintenance.browser_certificate import BrowserCertificate
    from grampus.server.maintenance.tls import list_authorities

    folder = TlsFolder(config.data)
    advice = "check the clock, then restart the server, which renews it"
    if not folder.has_authority:
        advice = "check the clock, then start the worker with its secret or a new join token"
    # A server replaces its own certificate at each start.
    for path in (folder.ca,) if folder.has_authority else (folder.ca, folder.certificate):
        start, end = validity(path.read_bytes())
        if not start <= now < end:
            raise _NotValid(f"{path} is only valid from {_day(start)} to {_day(end)}", advice)
    found = list_authorities(folder) if folder.has_authority else []
    if config.tls_certificate is not None:
        found.append(BrowserCertificate(config.tls_certificate, config.tls_key).expiring)
    return found


def _ask_node(config: Config) -> list[str]:
    if not checked_servers(config):
        return []
    with open_client(config) as client:
        try:
            return [each.warning for each in client.expiry().items if each.warning]
        except GrampusError:  # The check `node` reports a node that doesn't answer.
            return []


def _day(ms: int) -> str:
    return f"{datetime.fromtimestamp(ms / 1000, UTC):%Y-%m-%d}"
