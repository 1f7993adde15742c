"""Finds addresses of this machine for the settings.

``templates``   reads address templates
``interfaces``  their functions
``machine``     the addresses of this machine
"""
