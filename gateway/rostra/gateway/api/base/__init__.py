"""What the endpoints share.

``route``               a route, and the table that finds it
``request_rights``      the rights that each endpoint needs
``upstreams``           interfaces of the services that the endpoints call
``commands``            endpoints whose work is one command; ``refusals`` has the status if the catalog refuses it
``remote_datacenters``  ``?dc=``
"""
