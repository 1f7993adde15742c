"""Checks that what the last release's manual shows still works (docs/contributing/tests.md#the-release-guard).

Each test turns an interface into a set of ``facts``, and checks that every fact of the ``release`` still holds, except the ``breaks`` that
the upgrade notes list. ``guides`` prepares the release's pages to be played, and ``agents`` fills a server with records.
"""
