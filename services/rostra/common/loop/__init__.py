"""Helpers for the event loop: timers, tasks and fair scheduling.

``deadlines``         many deadlines with one timer
``timeouts``          a timeout that can be extended each time it is due
``back_off``          the delay before the next attempt
``beats``             periodic work that shares its wake-ups
``batching``          lets concurrent requests share a message to another process
``stream_tasks``      tasks that run beside the generator of a stream
``until_first_ends``  runs the tasks of a stream until the first of them finishes
``time_slices``       shares the event loop fairly: long work in slices, and a limit on short steps
``wake_ups``          keeps gRPC responsive while loop iterations are long
"""
