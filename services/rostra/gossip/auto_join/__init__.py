"""Finds the addresses to join by running a command or by querying a cloud provider.

``finder``  runs the child process of a lookup, and reads the addresses that it prints

For a provider, the child process is this package itself, so that no cloud library stays in the agent's memory:

``aws``     EC2 instances and ECS tasks
``k8s``     Kubernetes pods
"""
