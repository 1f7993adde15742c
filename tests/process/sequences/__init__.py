"""Seeded sequences of stops, kills, restarts, lost directories and renames, on the processes of one node.

``plan`` has the layouts, and generates the steps. It starts no process.
"""
