"""Which successes each run and each tick has used, and which ticks are outdated as a result."""
