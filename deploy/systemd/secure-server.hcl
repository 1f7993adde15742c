# /etc/rostra.d/rostra.hcl for each of three servers. Keep cluster.json from "rostra init" out of /etc/rostra.d: every JSON file there
# is read as configuration.
init_from        = "/etc/rostra-cluster.json"
bootstrap_expect = 3
