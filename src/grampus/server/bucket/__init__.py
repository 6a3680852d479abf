"""Keeps large blobs in a bucket, if the cluster has one. Start at `service.py`."""
