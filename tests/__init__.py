"""All tests. docs/architecture.md#source-tree names the directories."""
