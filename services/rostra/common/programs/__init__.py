"""Programs that the configuration makes an agent run.

``command``   runs a program without blocking the event loop, and kills the processes that it leaves behind
``look_ups``  the entries of ``retry_join`` that name a command or a cloud instead of an address
"""
