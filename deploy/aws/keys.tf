# The keys are generated once. From then on Parameter Store has the truth: no apply changes a
# parameter's value, and all else is made from those values. So they can also be imported,
# renewed and rotated.

locals {
  # An instance copies every parameter below this path to /etc/e2d/pki.
  pki_parameters = "/e2d/${var.name}/pki"
}

resource "tls_private_key" "first_ca" {
  algorithm   = "ECDSA"
  ecdsa_curve = "P256"
}

resource "tls_self_signed_cert" "first_ca" {
  private_key_pem       = aws_ssm_parameter.ca_key.value
  is_ca_certificate     = true
  set_subject_key_id    = true
  allowed_uses          = ["cert_signing", "crl_signing", "digital_signature"]
  validity_period_hours = 10 * 365 * 24
  subject {
    common_name = "${local.name} CA"
  }
}

resource "tls_private_key" "first_escrow" {
  algorithm = "RSA"
  rsa_bits  = 3072
}

# With SSM's default key, every role in the account that has AmazonSSMManagedInstanceCore or
# ReadOnlyAccess could read the parameters.
resource "aws_kms_key" "parameters" {
  description             = "Encrypts the keys of ${local.name}, which its backups need"
  enable_key_rotation     = true
  deletion_window_in_days = 30
}

resource "aws_ssm_parameter" "ca_key" {
  name   = "${local.pki_parameters}/ca.key"
  type   = "SecureString"
  key_id = aws_kms_key.parameters.key_id
  value  = tls_private_key.first_ca.private_key_pem
  lifecycle {
    ignore_changes = [value]
  }
}

resource "aws_ssm_parameter" "ca_cert" {
  name   = "${local.pki_parameters}/ca.crt"
  type   = "SecureString"
  key_id = aws_kms_key.parameters.key_id
  value  = tls_self_signed_cert.first_ca.cert_pem
  lifecycle {
    ignore_changes = [value]
  }
}

resource "aws_ssm_parameter" "escrow_key" {
  name   = "/e2d/${var.name}/escrow.key"
  type   = "SecureString"
  key_id = aws_kms_key.parameters.key_id
  value  = tls_private_key.first_escrow.private_key_pem
  lifecycle {
    ignore_changes = [value]
  }
}

data "tls_public_key" "escrow" {
  private_key_pem = aws_ssm_parameter.escrow_key.value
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
  ca_cert_pem           = aws_ssm_parameter.ca_cert.value
  ca_private_key_pem    = aws_ssm_parameter.ca_key.value
  allowed_uses          = ["client_auth", "digital_signature"]
  validity_period_hours = 365 * 24
  early_renewal_hours   = 120 * 24
}
