"""Reads how versions of datasets flow from task to task, for `apply`, plans and retention."""
