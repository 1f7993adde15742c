"""What ``rostra explain`` requests from its own agent.

``dns_names``           what a DNS name stands for, and whether it resolves
``refused_entries``     the services and checks that the agent could not register
``unusable_addresses``  the answers with only an alias, or with another node's loopback address
"""
