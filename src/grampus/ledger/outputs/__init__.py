"""How long large results last: the references of lists, and the task option `keep`."""
