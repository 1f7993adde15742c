"""Finds the view for a read, and serves the reads that must wait. Each module uses only those above it.

``topic_resolver``     finds the view for a name; ``node_names`` serves lookups of single nodes from the node list
``current_views``      what can be read without waiting
``waiting_readers``    blocking reads, which wait for a view to change
``one_shot_requests``  fetches one service or node without a subscription
``time_limits``        how long a read may wait
``stale_reads``        stale reads of data that this process lacks, and cached responses in an outage
``fresh_reads``        default and consistent reads, which wait for a barrier
``one_shot_reads``     one-shot reads, which wait for the server without a task
"""
