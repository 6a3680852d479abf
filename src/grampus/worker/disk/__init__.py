"""The one owner of a worker's disk. It evicts idle copies, and stops an attempt that fills it."""
