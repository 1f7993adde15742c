"""Reads and writes backups in two formats, Consul's and rostra's own (docs/design/catalog.md#backup). The catalog writes and reads them;
the CLI reads them.

``archive``            the tar archive around the state, in both formats
``records``            what a backup contains, and how a record that cannot be restored is reported
``frames``             the state in rostra's format
``consul_fields``      the fields of the records under Consul's names
``consul_state``       the state in Consul's format; ``consul_keys`` reads its keys in batches
``record_validation``  validates records before they are restored
``reader``             reads the records from a file of either format
``schedule``           the gossip tag of scheduled backups, the syntax of their destination, and their names
``seal``               encrypts a file in the age format; ``pipe`` feeds the library that does it
``destinations``       lists and reads a backup destination: a directory or an S3 bucket
``other_files``        distinguishes the files of other programs from corrupt backups
``newest``             selects the newest backup at a destination
``sources``            finds the backup that an operator names, and decrypts it
"""
