"""What the commands for access control share.

``objects``          tokens, policies, roles, auth methods and binding rules, over the HTTP API
``token_names``      finds a token by its name
``token_uses``       describes what depends on a token
``formats``          prints them in Consul's layout
``link_flags``       the flags for policies, roles and identities
``common_commands``  the commands that are the same for every kind of object
``token_file``       rewrites a shell script that exports a token
``browser_login``    waits for the response of a single sign-on provider
``programs``         the applications that ``rostra grant -program`` supports
``granted_file``     the file that ``rostra grant`` writes
"""
