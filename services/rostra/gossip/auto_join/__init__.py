"""Finds the addresses to join with a command or in a cloud.

``finder``  runs the program of a look-up, and reads the addresses that it prints

The program for a provider is this package itself, so that no library of a cloud stays in the memory of the agent:

``aws``     instances of EC2 and tasks of ECS
``k8s``     pods of Kubernetes
"""
