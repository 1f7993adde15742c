"""Admission: how a node obtains its certificate, gossip key and token, and keeps them current (docs/design/admission.md).

Each server has an *admission port* (8303). A new node presents an invitation there. An admitted node later *reports* there, and receives a
new certificate and the current cluster secrets. The *epoch* is the generation number of these secrets.

Before the roles start:

``startup``           handles ``-init``, ``-init-from`` and ``-invite``, and creates the first files for ``auto_encrypt``
``shared_directory``  lets one process of a data directory write these files, and the others wait for them
``repair``            checks the files at each later start, and replaces corrupt ones
``keys``              reads and writes the node's keys and certificates
``joining_node``      requests admission from the servers
``from_backup``       copies the backup of ``-init-from``, and extracts its secrets
``from_log``          reads the secrets from a log on etcd; ``log_rules`` decides whether the server may start on that log

The admission port:

``exchange``          its messages and its client
``signatures``        signs a request with the node's key
``servers``           finds the admission ports of the ``-retry-join`` hosts
``forwarded``         finds forwarded addresses that reach an admission port, for the exported files
``port``              the server's listener, which accepts callers without a certificate
``handler``           handles its requests
``referral``          on the other hosts of a split server, redirects callers to the host with the catalog

While the node runs:

``renewal``           the main loop; ``gossip_view`` tracks the servers for it, and ``outcomes`` logs and counts the results
``reporter``          reports to the servers, and stores the secrets that they return; ``report_schedule`` schedules the reports
``replica_reporter``  the same for a replica of DNS or the gateway
``siblings``          tracks the epochs of a split server's processes; ``catch_up`` fetches missed secrets at their startup
``auto_encrypt``      replaces ``reporter`` on a node that uses ``auto_encrypt`` instead of admission
``authority_files``   reads the CA certificates that applications fetch
``environment``       the wall clock and the admission client, which tests replace
``link_dialler``      redeems an invitation to link to another cluster; ``link_session`` renews the link's certificate and opens channels
"""
