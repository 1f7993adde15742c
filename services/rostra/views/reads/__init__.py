"""Finds the view for a read, and holds the reads that wait.

``topic_resolver``   finds the view for a name; ``node_names`` decides when the node list serves lookups of single nodes
``one_shot_reads``   one-shot reads, which wait for the server without a task
``waiting_readers``  blocking reads, which wait for a view to change
"""
