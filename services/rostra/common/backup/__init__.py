"""The two formats of backups, Consul's and rostra's own (docs/design/backup.md). Catalogs write and read them; the command line
reads them.

``archive``        the tar archive around the state, in both formats
``records``        what a backup contains, and how a record that cannot be restored is reported
``frames``         the state in rostra's format
``consul_fields``  the fields of the records under Consul's names
``consul_state``   the state in Consul's format; ``consul_keys`` reads many of its keys at once
``soundness``      what a record needs to be restored
``reader``         the records of a file of either format
``schedule``       the gossip tag of scheduled backups, the syntax of their destination, and their names
``seal``           encrypts a file in the format of age, whose keys are written in ``bech32``
``places``         lists and reads a directory, or a bucket of S3
``other_files``    distinguishes the files of other programs from corrupt backups
``newest``         decides which file a place stands for
``sources``        finds the backup that a person names, and opens its seal
"""
