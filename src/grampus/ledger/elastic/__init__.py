"""Workers that come and go: ephemeral workers, drains before a stop, and demand per group."""
