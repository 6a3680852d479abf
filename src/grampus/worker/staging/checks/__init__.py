"""Makes sure that what a worker reuses between attempts is still what was stored."""
