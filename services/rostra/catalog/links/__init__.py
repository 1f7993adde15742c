"""Links between secure clusters (docs/design/admission.md#links-between-secure-clusters). A link lets one cluster, the reader, read
another, the provider.

``reader``        adds, removes and lists the links through which this cluster reads others
``outgoing``      keeps the certificate and state of each of these links
``dialling``      the interface for connecting to providers
``channel``       authorizes and filters the reader's calls
``call_tokens``   decides which tokens may use a link
``watch_filter``  filters the Watch streams that cross a link
``incoming``      serves the calls of links at the provider
"""
