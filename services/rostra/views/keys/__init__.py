"""``WatchKeys`` from the views of this process (docs/design/doors.md#key-watches).

``watch``      one call: its permissions, its position, and its snapshots
``feed``       the changes of a view, encoded once and kept until all its watchers have them
``progress``   when a progress message is due
"""
