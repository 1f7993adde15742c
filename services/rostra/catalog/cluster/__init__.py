"""The work of the leader's catalog on members and servers.

``member_tracker``    the LAN members, as gossip reports them
``admitted``          which members fit the records of a cluster that admits its nodes; pure
``reconcile``         compares members with the catalog; returns the commands that are missing; pure
``leader_loop``       proposes these commands while this server leads
``missing_nodes``     has gossip look for the nodes that it does not show alive; ``absences`` says when they count as failed, pure
``server_links``      checks that a separate catalog reaches the consensus of each server
``autopilot``         keeps the Raft members equal to the servers in gossip; with ``server_health``
``presence``          which replicas are connected; pure
"""
