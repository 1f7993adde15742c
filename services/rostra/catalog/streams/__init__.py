"""The long-lived streams of the agents.

``servicer``        CatalogStreamService: writes, watches and barriers
``results``         the results of the writes on one stream
``older_watchers``  serves agents that do not notice a log that was put back
"""
