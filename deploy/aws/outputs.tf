output "endpoint" {
  description = "The URL for clients."
  value       = "https://${aws_lb.etcd.dns_name}:${local.client_port}"
}

output "ca_cert" {
  description = "The CA's certificate, in PEM."
  value       = nonsensitive(aws_ssm_parameter.ca_cert.value)
}

output "clients" {
  description = "By each client's name: its cert and key in PEM, and when the certificate expires. e2d does not renew it."
  sensitive   = true
  value       = module.common.clients
}

output "escrow_key" {
  description = "A key that decrypts the backups. Keep a copy outside the account."
  sensitive   = true
  value       = aws_ssm_parameter.escrow_key.value
}

output "store" {
  description = "The URL of the backups."
  value       = local.store
}

output "group" {
  description = "The name of the Auto Scaling group."
  value       = aws_autoscaling_group.nodes.name
}

output "role" {
  description = "The name of the instances' role, to give it more rights."
  value       = aws_iam_role.node.name
}

output "kms_key_id" {
  description = "The key that encrypts the parameters."
  value       = aws_kms_key.parameters.key_id
}
