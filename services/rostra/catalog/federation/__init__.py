"""Forwards requests to other datacenters and to linked clusters.

``datacenters``        lists the datacenters, and forwards requests to their servers
``datacenter_route``   chooses the server of one datacenter
``link_route``         the route to a linked cluster, which gives responses the name of the link
``datacenter_health``  measures the routes
"""
