from typing import Any

proto: Any
