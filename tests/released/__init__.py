"""Runs the tests of a released version, unchanged, against the code of this tree: ``python -m tests.released``.

``sets`` lists the tests, ``exceptions.toml`` those that must fail, and ``released_plugin`` applies the rules within pytest.
"""
