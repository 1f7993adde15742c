"""Access control.

``acl``        the endpoints of ``/v1/acl`` for records
``requests``   from a body to a record; ``records`` is the JSON of records
``logins``     login and logout
``questions``  what a token may do, and why
``templates``  templated policies
"""
