"""The audit log, which records the clients' writes.

``audit_log``   records each write where it is authorized
``lines``       builds the lines, pure
``audit_file``  writes them to a file, in a thread
"""
