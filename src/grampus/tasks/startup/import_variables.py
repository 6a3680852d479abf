"""The variables with which a worker asks an attempt to check its imports."""

from __future__ import annotations

#: If the worker wants an `ImportCheck`: the path of the report, and the imports to check.
IMPORT_REPORT, CHECKED_IMPORTS = "GRAMPUS_IMPORT_REPORT", "GRAMPUS_CHECKED_IMPORTS"
