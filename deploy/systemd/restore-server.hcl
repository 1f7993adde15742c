# /etc/rostra.d/rostra.hcl of ONE server with an empty data directory, after the loss of all servers. Once it is serving, replace this file
# with secure-server.hcl and delete the key.
init_from       = "s3://example-backups/rostra"
backup_key_file = "/run/rostra-backup.key"
retry_join      = ["10.0.0.1", "10.0.0.2", "10.0.0.3"] # the restore is refused if one of these servers is running
