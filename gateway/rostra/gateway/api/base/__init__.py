"""What the endpoints share.

``route``               a route, and the table that finds it
``permissions``              the permissions that a route needs
``subject``             the base of the classes whose methods are endpoints
``upstreams``           interfaces of the services that the endpoints call
``commands``            endpoints whose work is one command; ``refusals`` has the status if the catalog refuses it
``last_results``        ``?cached`` while no server answers
``remote_datacenters``  ``?dc=``
"""
