"""The ACL records: tokens, policies, roles, auth methods and binding rules.

``servicer``              AclService; ``lists`` builds its paged lists
``writes``                turns a client's record into a command; ``first_token`` validates an ACL bootstrap (no I/O)
``token_uses``            finds the instances and sessions that depend on a token
``read_only``             the built-in policy that may read everything (no I/O)
``logins``                verifies the credentials presented to auth methods
``leader``                creates the built-in records, and removes expired tokens; ``expired_tokens`` decides when (no I/O)
``primary``               forwards writes to the primary datacenter
``replica``               replicates policies, roles and tokens from the primary datacenter; ``copies`` computes the differences (no I/O)
``copy_age``              tracks how old the replicated records are, and whether they are stale (no I/O)
``replication_servicer``  AclReplicationService: serves the records to other datacenters, and reports the replication status here
"""
