"""Renders metrics of the requests to services, in the text format of Prometheus.

There can be thousands of lines, so they are written directly: the client library takes ten times as
long, on the event loop that Raft also uses.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from grampus.domain.cluster.latency import LAST_BUCKET, bucket_limit
from grampus.protocol import Traffic, VersionTraffic

#: Every fourth limit of `domain.cluster.latency`. Each is twice as long as the one before.
_BUCKETS = range(0, LAST_BUCKET, 4)
_LIMITS = {bucket: f"{bucket_limit(bucket) / 1000:.6g}" for bucket in _BUCKETS}


def render_traffic(traffic: Traffic) -> str:
    """Returns all metrics of the gateway of this server."""
    return "".join(f"{line}\n" for line in _lines(traffic.versions))


def _lines(versions: Iterable[VersionTraffic]) -> Iterator[str]:
    labelled = [(f'service="{each.service}",version="{each.version}"', each) for each in versions]
    name = "grampus_service_requests"
    yield f"# HELP {name}_total Requests to services by status; 5xx also without a response."
    yield f"# TYPE {name}_total counter"
    for labels, each in labelled:
        good = each.requests - each.refused - each.failed
        for code, count in (("2xx", good), ("4xx", each.refused), ("5xx", each.failed)):
            yield f'{name}_total{{{labels},code="{code}"}} {count}'
    yield f"# HELP {name}_waiting Requests to services that have no response yet."
    yield f"# TYPE {name}_waiting gauge"
    for labels, each in labelled:
        yield f"{name}_waiting{{{labels}}} {each.waiting}"
    yield f"# HELP {name}_repeated_total Requests that were sent again to another replica."
    yield f"# TYPE {name}_repeated_total counter"
    for labels, each in labelled:
        yield f"{name}_repeated_total{{{labels}}} {each.repeated}"
    name = "grampus_service_batch_size"
    yield f"# HELP {name} Number of requests that a model has computed at once."
    yield f"# TYPE {name} summary"
    for labels, each in labelled:
        yield f"{name}_sum{{{labels}}} {each.batched}"
        yield f"{name}_count{{{labels}}} {each.batches}"
    name = "grampus_service_request_duration_seconds"
    yield f"# HELP {name} Time from the arrival of a request to the end of its response."
    yield f"# TYPE {name} histogram"
    for labels, each in labelled:
        total = 0
        for bucket in range(LAST_BUCKET):
            total += each.latency.get(bucket, 0)
            if bucket in _LIMITS:
                yield f'{name}_bucket{{{labels},le="{_LIMITS[bucket]}"}} {total}'
        yield f'{name}_bucket{{{labels},le="+Inf"}} {each.requests}'
        yield f"{name}_sum{{{labels}}} {each.latency_ms / 1000}"
        yield f"{name}_count{{{labels}}} {each.requests}"
