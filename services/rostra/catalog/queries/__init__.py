"""Prepared queries for clients.

``servicer``   QueryService
``execution``  finds the instances, here or in another datacenter; ``results`` selects and orders them, pure
"""
