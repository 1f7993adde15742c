"""Forwards requests to other datacenters and to linked clusters.

``datacenters``        lists the datacenters, and forwards requests to their servers
``datacenter_route``   chooses the server of one datacenter
``link_route``         the route to a linked cluster, which translates between the link's name and the remote datacenter's
``datacenter_health``  measures the routes
"""
