"""Tests with the real API server of Kubernetes."""
