# The parts of the modules that no cloud affects: e2d's configuration and the clients' certificates.

terraform {
  required_providers {
    tls = { source = "hashicorp/tls", version = "~> 4.3" }
  }
}

variable "name" { type = string }
variable "size" { type = number }
variable "discovery" { type = any }
variable "store" { type = string }
variable "balancer" { type = string }
variable "settings" { type = any }
variable "clients" { type = set(string) }
variable "ca_cert" { type = string }
variable "ca_key" { type = string }

locals {
  defaults = {
    apiVersion          = "e2d.crit.sh/v1beta1"
    kind                = "Configuration"
    dataDir             = "/var/lib/e2d"
    requiredClusterSize = var.size
    cluster             = { name = var.name }
    caCert              = "/etc/e2d/pki/ca.crt"
    caKey               = "/etc/e2d/pki/ca.key"
    certs               = { clientCommonName = "e2d", jsonGateway = true }
    discovery           = var.discovery
    recovery            = { mode = "survivor", requireSnapshot = true }
    snapshot            = { file = var.store, encryption = true }
  }
  # The settings add to these lists.
  lists = {
    certs    = { altNames = flatten([var.balancer, try(var.settings.certs.altNames, [])]) }
    snapshot = { keyFiles = flatten(["/etc/e2d/escrow.pub", try(var.settings.snapshot.keyFiles, [])]) }
  }
  refused_settings = setintersection(
    flatten([for key, value in var.settings : [key, formatlist("%s.%s", key, try(keys(value), []))]]),
    [
      "api.addr", "apiVersion", "caCert", "caKey", "clientAddr", "cluster.name", "dataDir",
      "discovery.matches", "discovery.type", "gossipAddr", "kind", "overrideName", "peerAddr",
      "requiredClusterSize", "snapshot.encryption", "snapshot.file",
    ],
  )
}

output "configuration" {
  value = yamlencode({
    for key, value in merge(local.defaults, var.settings) :
    key => try(merge(local.defaults[key], value, try(local.lists[key], {})), value)
  })
  precondition {
    condition     = length(local.refused_settings) == 0
    error_message = "The module depends on its own ${join(", ", local.refused_settings)}. Remove that from the settings."
  }
}

resource "tls_private_key" "client" {
  for_each    = var.clients
  algorithm   = "ECDSA"
  ecdsa_curve = "P256"
}

resource "tls_cert_request" "client" {
  for_each        = var.clients
  private_key_pem = tls_private_key.client[each.key].private_key_pem
  subject {
    common_name = each.key
  }
}

resource "tls_locally_signed_cert" "client" {
  for_each              = var.clients
  cert_request_pem      = tls_cert_request.client[each.key].cert_request_pem
  ca_cert_pem           = var.ca_cert
  ca_private_key_pem    = var.ca_key
  allowed_uses          = ["client_auth", "digital_signature"]
  validity_period_hours = 365 * 24
  early_renewal_hours   = 120 * 24
}

output "clients" {
  sensitive = true
  value = { for name, issued in tls_locally_signed_cert.client : name => {
    cert    = issued.cert_pem
    key     = tls_private_key.client[name].private_key_pem_pkcs8 # the form that Java reads
    expires = issued.validity_end_time
  } }
}
