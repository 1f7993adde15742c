"""How a node gets its certificate, gossip key and token, and keeps the certificate valid (docs/design/admission.md).

``entry``    before the roles start: ``-init``, ``-init-from``, ``-invite``, and the first files of ``auto_encrypt``
``one_directory`` lets the other processes of a data directory wait for these files
``repair``  checks the files at each later start, and replaces corrupt ones
``keys``     writes and reads the keys and certificates of the node
``joining_node`` asks the servers for admission
``servers``  finds the admission ports of the hosts of ``-retry-join``
``exchange`` the messages of the admission port, and its client
``forwarded`` finds the forwarded addresses that reach an admission port, for the exported files
``port``     the listener of a server, which takes callers without a certificate
``referral`` names the catalog at the admission port of a split server's other hosts
``from_backup`` copies the backup of ``-init-from``, and takes its secrets
``from_log`` takes the secrets from a log on etcd; ``log_rules`` decides whether the server may start on it
``office``   answers its requests
``renewal``  the loop of a running node; ``gossip_view`` has the servers for it, and ``outcomes`` logs and counts
``reporter`` reports to the servers, and stores the secrets that they send; ``report_times`` says when
``replica_reporter`` does so for a replica of DNS or the gateway
``siblings`` and ``catch_up`` are for the processes of a server on several hosts
``auto_encrypt`` takes the place of ``reporter`` on a node that is not admitted
``environment``  the clock and the way to a port, which tests replace
``proof``    signs a request with the key of the node
``authority_files``  reads the authorities that programs fetch
``link_dialler``  uses a link invitation; ``link_session`` renews a link's certificate, and opens its channels
"""
