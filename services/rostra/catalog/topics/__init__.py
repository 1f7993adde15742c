"""Publishes the changes of the catalog to watchers.

``publications``  publishes the changes of watched topics, and wakes blocking queries; with ``watched_keys`` and ``view_sizes``
``topic_parts``   the publishers of one topic: tokens that see the same share one
``publisher``     one topic for all its watchers, as snapshots and deltas
``listing``       a publisher's records and their bytes, in the order of a gRPC list
``kept_responses``  tells watchers once that a response that they keep has changed
"""
