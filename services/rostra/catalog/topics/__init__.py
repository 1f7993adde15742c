"""Publishes the changes of the catalog to watchers.

``publications``    publishes the changes of watched topics, and wakes blocking queries; with ``watched_keys`` and ``view_sizes``
``topic_parts``     the publishers of one topic; tokens that may see the same entries share one
``publisher``       sends one topic to all its watchers, as snapshots and deltas
``listing``         a publisher's records and their encoded bytes, in the order of a gRPC list
``kept_responses``  notifies watchers once when a response that they have cached becomes outdated
"""
