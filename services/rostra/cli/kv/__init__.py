"""What the commands for keys and locks share.

``key_store``    reads and writes keys over the HTTP API
``key_history``  earlier versions of keys; ``line_diff`` compares two of them
``lock_recipe``  locks and semaphores, compatible with ``consul lock``
"""
