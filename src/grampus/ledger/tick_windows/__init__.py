"""The windows that the ticks of each schedule have had, and how far their successes reach."""
