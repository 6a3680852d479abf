"""Repairs failed, missing and outdated dates, each once its inputs are done."""
