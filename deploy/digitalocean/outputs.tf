output "endpoint" {
  description = "The URL for clients."
  value       = "https://${digitalocean_loadbalancer.etcd.ip}:2379"
}

output "ca_cert" {
  description = "The CA's certificate, in PEM."
  value       = local.ca_cert
}

output "clients" {
  description = "By each client's name: its cert and key in PEM, and when the certificate expires. e2d does not renew it."
  sensitive   = true
  value       = module.common.clients
}

output "escrow_key" {
  description = "A key that decrypts the backups. Keep a copy outside the account."
  sensitive   = true
  value       = tls_private_key.escrow.private_key_pem
}

output "store" {
  description = "The URL of the backups."
  value       = local.store
}

output "nodes" {
  description = "The droplets' private addresses."
  value       = digitalocean_droplet.node[*].ipv4_address_private
}
