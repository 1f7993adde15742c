terraform {
  required_providers {
    consul = { source = "hashicorp/consul" }
  }
}

provider "consul" {}

resource "consul_node" "db" {
  name    = "ext-db"
  address = "127.0.70.1"
  meta    = { external-node = "true" }
}

resource "consul_service" "db" {
  name = "db"
  node = consul_node.db.name
  port = 5432

  check {
    check_id                          = "port"
    name                              = "port"
    tcp                               = "127.0.70.1:5432"
    interval                          = "1s"
    timeout                           = "5s"
    deregister_critical_service_after = "0s"
  }
}
