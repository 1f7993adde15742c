"""Prepared queries.

``queries``   the endpoints of ``/v1/query``
``requests``  from a body to a query
``records``   the JSON of queries and of what they find
"""
