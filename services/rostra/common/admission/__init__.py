"""The file and text formats for admission, by which a node joins a secure cluster (docs/design/admission.md).

``invitation``    the text of an invitation
``cluster_file``  the secrets that ``rostra init`` writes for the servers
``directory``     the files of an admitted node
``node_key``      the shared key of a server whose processes run on several hosts
"""
