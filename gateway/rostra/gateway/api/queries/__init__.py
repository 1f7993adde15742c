"""Prepared queries.

``queries``   the endpoints of ``/v1/query``
``requests``  parses a body into a query
``records``   the JSON of queries and of their results
"""
