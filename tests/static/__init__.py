"""Rules about the source tree, the contracts, the manual and the tests."""
