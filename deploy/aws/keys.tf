# The keys are generated once. From then on Parameter Store has the truth: no apply changes a
# parameter's value, and all else is made from those values. So they can also be imported,
# renewed and rotated.

locals {
  # An instance copies every parameter below this path to /etc/e2d/pki.
  pki_parameters = "/e2d/${var.name}/pki"

  created_now    = "Created at ${plantimestamp()}"
  is_first_apply = aws_ssm_parameter.escrow_key.description == local.created_now
}

resource "terraform_data" "first_name" {
  input = var.name
  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input == var.name
      error_message = "The cluster ${self.input} cannot be renamed: it would lose its keys and backups. Call the module again for a new cluster."
    }
  }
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
  depends_on              = [terraform_data.first_name]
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
  name        = "/e2d/${var.name}/escrow.key"
  description = local.created_now
  type        = "SecureString"
  key_id      = aws_kms_key.parameters.key_id
  value       = tls_private_key.first_escrow.private_key_pem
  lifecycle {
    ignore_changes = [description, value]
  }
}

data "tls_public_key" "escrow" {
  private_key_pem = aws_ssm_parameter.escrow_key.value
}
