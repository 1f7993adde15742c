"""Backup and restore.

``servicer``         SnapshotService
``backup``           encodes the state as a backup file, and splits a file's records into restore commands; pure
``virtual_records``  keeps a restore from reviving agentless instances and sessions
``management_records``  keeps the ACL bootstrap closed, and a management token valid, through a restore; pure
``restore_upload``   validates an uploaded backup file and proposes its parts
``index_jump``       raises the indexes above those of the cluster that saved the file
``revival``          finds the policies and rules that the caller of a restore has named; pure
``restore_report``   lists the tokens that a restore added, removed or skipped in a secure cluster
``first_restore``    restores the file of ``-init-from`` before the catalog serves
``memory``           refuses a backup that does not fit into memory
``schedule``         saves, verifies and deletes this server's scheduled backups
``recovery_mark``    a digest of the members and secrets, which shows whether a backup has the current ones
``lost_cluster``     detects a cluster that started empty next to the backups of another; pure
``retention``        chooses which scheduled backups to keep; pure
``sealing``          decides whether a backup is encrypted, and whether it includes the cluster secrets
``destinations``     a directory, or an S3 bucket
``announcer``        publishes the status of the scheduled backups to all nodes
"""
