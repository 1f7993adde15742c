"""The leader's management of gossip members and servers.

``member_tracker``  the LAN members, as gossip reports them
``former_default``  stops a new server that would change the default ACL policy of its cluster
``admitted``        checks members against the admission records of a secure cluster; pure
``trust``           decides whether a node's check results count; pure
``witness``         what the leader observes for that decision without gossip
``reconcile``       compares members with the catalog, and returns the commands that correct it; pure
``leader_loop``     proposes these commands while this server is the leader
``reboot_hold``     holds the first reads until the leader has marked the rebooted nodes
``missing_nodes``   makes gossip contact the registered nodes that it does not list as alive
``absences``        decides when such a node counts as failed; pure
``server_links``    checks that a catalog in a separate process reaches the consensus role of each server
``autopilot``       keeps the Raft members equal to the servers in gossip
``server_health``   determines the health of each server for autopilot
``presence``        tracks which replicas are connected; pure
"""
