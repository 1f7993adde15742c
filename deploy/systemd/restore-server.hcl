# /etc/rostra.d/rostra.hcl of ONE server with an empty data folder, after the loss of all servers. When it serves, replace this file by
# secure-server.hcl, and delete the key.
init_from       = "s3://example-backups/rostra"
backup_key_file = "/run/rostra-backup.key"
retry_join      = ["10.0.0.1", "10.0.0.2", "10.0.0.3"] # it refuses to begin a cluster if one of these servers runs
