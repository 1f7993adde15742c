"""Services, checks and sessions of applications that have no agent (docs/design/local.md#applications-without-an-agent).

Such an application talks to a gateway replica, a gateway without a node of its own. Its records are stored on a virtual node, a catalog
node without an agent, and the leader does the agent's work for them.

``servicer``   AgentlessService: forwards a request to the leader
``registry``   the leader's handling of each request
``node_view``  presents one virtual node to the validation and permission rules of the agent API
``plans``      turns a registration into a command
``senders``    keeps an application whose registration was refused from changing the instance that has its ID
``writes``     orders the writes of each instance, and enforces the limits
``timers``     the deadlines and unwritten outputs of TTL checks
``expiry``     acts on expired timers: marks a check critical, or removes an instance or an empty node
``settings``   the limits
"""
