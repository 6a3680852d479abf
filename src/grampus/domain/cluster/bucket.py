"""What servers and workers agree on about the cluster's bucket."""

from __future__ import annotations

from grampus.errors import ServerUnreachable

#: Blobs of up to this size stay on the servers.
SMALL_BYTES = 1 << 20
#: How long a task waits for an input that is in the bucket, in ms.
MAX_BUCKET_WAIT_MS = 24 * 3_600_000


class BucketUnavailable(ServerUnreachable):
    """The cluster can't use its bucket right now. Nothing is lost: try again later."""
