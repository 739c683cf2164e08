# A network and a cluster in an empty account. The provider reads DIGITALOCEAN_TOKEN,
# SPACES_ACCESS_KEY_ID and SPACES_SECRET_ACCESS_KEY. Put the nodes' token into
# TF_VAR_discovery_token.
#
#   tofu init
#   tofu apply -var package=../../../build/dist/e2d_VERSION_amd64.deb -var ssh_key=FINGERPRINT

terraform {
  required_providers {
    digitalocean = { source = "digitalocean/digitalocean" }
  }
}

variable "package" {
  type = string
}

variable "ssh_key" {
  type = string
}

variable "discovery_token" {
  type      = string
  sensitive = true
}

resource "digitalocean_vpc" "main" {
  name     = "orders"
  region   = "fra1"
  ip_range = "10.20.0.0/24"
}

module "etcd" {
  source          = "./.."
  name            = "orders"
  region          = digitalocean_vpc.main.region
  vpc_id          = digitalocean_vpc.main.id
  client_cidrs    = [digitalocean_vpc.main.ip_range]
  package         = var.package
  ssh_keys        = [var.ssh_key]
  discovery_token = var.discovery_token
}

output "nodes" {
  value = module.etcd.nodes
}

output "endpoint" {
  value = module.etcd.endpoint
}

output "ca_cert" {
  value = module.etcd.ca_cert
}

output "client_cert" {
  value     = module.etcd.clients["client"].cert
  sensitive = true
}

output "client_key" {
  value     = module.etcd.clients["client"].key
  sensitive = true
}

output "escrow_key" {
  value     = module.etcd.escrow_key
  sensitive = true
}
