"""Seeded sequences of stops, kills, restarts, lost directories and renames, on the processes of one node.

``plan``    the layouts, and the steps that a seed generates. It starts no process, so ``tests/simulation/split_node.py`` uses it too
``node``    the containers, which perform the steps
``user``    the instances, the lock and the tokens of a user, and which responses are wrong
``losses``  the exceptions that the reference states
``run``     plays a sequence, and decides what must hold after each step
"""
