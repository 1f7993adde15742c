"""Finds addresses of this machine for the settings.

``templates``   reads address templates
``interfaces``  the functions that templates can call
``machine``     the addresses of this machine
"""
