from typing import Any

SparkSession: Any
