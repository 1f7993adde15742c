"""The two streams from a hub to its catalog.

``watch_driver``  runs the Watch stream
``write_driver``  runs the Write stream; ``writes`` holds the pending writes
``activity``      whether requests use the hub, or it is idle
"""
