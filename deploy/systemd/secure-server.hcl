# /etc/rostra.d/rostra.hcl of each of three servers. cluster.json of "rostra init" must not be in /etc/rostra.d, where each JSON file counts
# as configuration.
init_from        = "/etc/rostra-cluster.json"
bootstrap_expect = 3
