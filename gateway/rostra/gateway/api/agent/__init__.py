"""The agent that is asked.

``agent``           the agent itself, and its ``members``
``local``           services and checks of this agent
``tokens``          ``/v1/agent/token``
``metrics``         ``/v1/agent/metrics``
``events``          ``/v1/event``
``dns_over_https``  ``/dns-query``
"""
