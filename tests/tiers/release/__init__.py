"""`make test-release`: runs every test in shards, and reports on all of them together."""
