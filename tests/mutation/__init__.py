"""Mutation testing (tests/README.md#mutation-testing). ``mutants`` changes the source, and ``trials`` runs the tests."""
