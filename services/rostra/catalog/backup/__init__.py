"""Backup and restore.

``servicer``        SnapshotService
``backup``          a backup file from the state, and the parts of a restore from the records of one; pure
``virtual_records`` keeps a restore from reviving agentless instances and sessions
``restore_upload``  checks an uploaded backup file and proposes its parts
``jump``            raises the indexes above those of the cluster that saved the file
``revival``         finds the policies and rules that the caller of a restore has named; pure
``restore_report``  names the tokens that a restore brought, took or left, in a cluster that admits its nodes
``first_restore``   restores the file of ``-init-from`` before the catalog serves
``memory``          refuses a backup that is too large for the memory
``schedule``        makes, verifies and deletes the scheduled backups of this server
``mark``            a digest of the members and secrets, which tells whether a backup has the present ones
``lost_cluster``    whether this cluster has begun empty beside the backups of another; pure
``retention``       which of them stay; pure
``sealing``         whether a backup is sealed, and has the secrets of the cluster
``destinations``    a directory, or a bucket of S3
``announcer``       tells all nodes how the scheduled backups go
"""
