"""Runs the tests of a released version against the command and the public modules of this tree: ``python -m tests.released``.

``sets`` lists the tests, and ``exceptions.toml`` those that must fail. ``imports`` and ``command`` direct the tests at the new code, and
``rules`` checks that it ran.
"""
