"""The records of access control: tokens, policies, roles, auth methods and binding rules.

``servicer``              AclService; ``lists`` has its lists in pages
``writes``                makes a command from a client's record; ``first_token`` checks a bootstrap; pure
``read_only``             the built-in policy that may read everything, pure
``logins``                verifies credentials
``leader``                begins access control, and removes expired tokens; ``expired_tokens`` says when, pure
``primary``               forwards writes to the primary datacenter
``replica``               copies policies, roles and tokens from the primary datacenter; ``copies`` compares them, pure
``copy_age``              how old the copies are, and whether that is a trouble; pure
``replication_servicer``  AclReplicationService: what other datacenters copy, and how the copies here are
"""
