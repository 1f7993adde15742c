"""The work of ``rostra move check`` and ``rostra move diff`` (docs/guides/operate/from-consul.md).

``sources``      a snapshot file, or the snapshot of a running cluster, as a stream of records
``forecast``     what a move would lose, what to set, and how long the pause is
``compared``     the part of a record that counts in a comparison
``differences``  the records of two sources in a temporary database, and their differences
``permissions``       asks two running clusters what each token may do
"""
