"""Sends a request of the server itself to a service, through the gateway of this server."""

from __future__ import annotations

import asyncio
import ssl

import httpx

from grampus.api.service_calls import ServiceCall, ServiceReply
from grampus.domain.answer_quality import read_filled, read_output
from grampus.errors import ServerUnreachable

#: Where a process of this machine reaches a listener at all addresses.
_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}


async def call_gateway(
    host: str, port: int, authority: bytes | None, call: ServiceCall
) -> ServiceReply:
    """Returns the service's response, whatever its status. `authority` is the certificate of the
    cluster as PEM, or None without TLS. Raises ServerUnreachable."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # Only servers of this cluster have its certificates for pages.
    if authority is not None:
        context.load_verify_locations(cadata=authority.decode("ascii"))
    scheme = "http" if authority is None else "https"
    url = httpx.URL(scheme=scheme, host=_LOOPBACK.get(host, host), port=port, path=call.path)
    headers = {**call.credentials, "Accept-Encoding": "identity"}
    if call.json is not None:
        # With a cookie, the gateway takes such a request only from its own origin.
        origin = f"{scheme}://{url.netloc.decode()}"
        headers = {"Content-Type": "application/json", "Origin": origin} | headers
    method, body = "GET" if call.json is None else "POST", bytearray()
    try:
        async with (
            asyncio.timeout(call.timeout_s),
            httpx.AsyncClient(verify=context, trust_env=False, timeout=None) as client,
            client.stream(method, url, headers=headers, content=call.json) as response,
        ):
            async for piece in response.aiter_raw():
                body += piece
                if len(body) > call.max_bytes:
                    break
    except TimeoutError:
        raise ServerUnreachable(f"the service didn't respond within {call.timeout_s:g} s") from None
    except httpx.HTTPError as error:
        raise ServerUnreachable(f"the connection to the service broke: {error!r}") from None
    head = b"".join(b"%b: %b\r\n" % each for each in response.headers.raw)
    return ServiceReply(
        response.status_code,
        bytes(body[: call.max_bytes]),
        is_cut=len(body) > call.max_bytes,
        version=response.headers.get("Grampus-Version", ""),
        output=read_output(head),
        filled=read_filled(head),
    )
