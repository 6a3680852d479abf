"""Leads from links and frames in the Workbench to the web pages that kernels serve."""
