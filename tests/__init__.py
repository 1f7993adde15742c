"""All tests. docs/architecture.md#the-tree names the folders."""
