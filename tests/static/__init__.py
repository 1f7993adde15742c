"""Rules about the source tree, the contracts, the deployment files, the manual and the tests."""
