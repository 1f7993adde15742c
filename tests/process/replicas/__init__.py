"""DNS and the gateway as replicas, with real servers."""
