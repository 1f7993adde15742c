"""Sessions for clients.

``servicer``  SessionService; ``election`` is one candidate for a lock
``renewals``  keeps the sessions of open streams alive
``expiry``    ends sessions that are not renewed; ``timers`` says when, with a ``timer_queue``; pure
"""
