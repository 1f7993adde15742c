"""The server side of sessions.

``servicer``  implements SessionService; ``election_access`` connects its election candidates to the state
``renewals``  sends the renewals of the sessions of open streams to the leader in batches
``expiry``    destroys sessions that are not renewed; ``timers`` calculates their deadlines with a ``timer_queue`` (both are pure)
"""
