"""The implementation of ``rostra move check`` and ``rostra move diff`` (docs/guides/operate/from-consul.md).

``sources``             reads a snapshot file, or the snapshot of a running cluster, as a stream of records
``forecast``            predicts what a migration would lose, which settings it needs, and its downtime
``comparable_records``  reduces a record to the fields that matter in a comparison
``differences``         stores the records of two sources in a temporary database, and finds their differences
``permissions``         compares what each token may do in two running clusters
"""
