"""Serves prepared queries to clients.

``servicer``   QueryService
``execution``  finds a query's instances, in this or another datacenter
``results``    selects and sorts them; pure
"""
