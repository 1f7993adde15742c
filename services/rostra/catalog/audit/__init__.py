"""The audit log of the writes of clients.

``audit_log``   records each write where it is authorized
``lines``       builds the lines, pure
``audit_file``  writes them to a file, in a thread
"""
