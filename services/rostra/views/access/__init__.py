"""Access control for the readers of views.

``token_watch``     what the catalog reports about the ACL tokens in use
``callers``         what each token may see and do in this process
``limited_reader``  reads the views with the permissions of one token
``senders``         which callers a gRPC port exempts from its limit on unauthenticated requests
``agreement``       compares this process's access control with the catalog's, and refuses a catalog that has none
"""
