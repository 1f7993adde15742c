"""Compares the public interfaces with those of the last release. Additions pass; removals and changes of type fail.

Each test turns an interface into a set of facts, and checks that every fact of the release still holds.
"""
