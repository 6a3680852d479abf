"""The versions to which workers have resolved the `requires` of workflows."""
