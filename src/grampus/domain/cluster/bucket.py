"""What servers and workers agree on about outages of the cluster's bucket."""

from __future__ import annotations

from grampus.errors import ServerUnreachable

#: How long a task waits for an input that is in the bucket, in ms.
MAX_BUCKET_WAIT_MS = 24 * 3_600_000


class BucketUnavailable(ServerUnreachable):
    """The cluster can't use its bucket right now. Nothing is lost: try again later."""
