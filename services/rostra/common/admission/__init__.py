"""The formats of admission (docs/design/admission.md).

``invitation``    the text of an invitation
``cluster_file``  the secrets that ``rostra init`` writes for the servers
``directory``        the files of an admitted node
``node_key``      the key of a server on several hosts
"""
