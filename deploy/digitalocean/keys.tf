resource "tls_private_key" "first_ca" {
  algorithm   = "ECDSA"
  ecdsa_curve = "P256"
}

resource "tls_self_signed_cert" "first_ca" {
  private_key_pem       = tls_private_key.first_ca.private_key_pem
  is_ca_certificate     = true
  set_subject_key_id    = true
  allowed_uses          = ["cert_signing", "crl_signing", "digital_signature"]
  validity_period_hours = 10 * 365 * 24
  subject {
    common_name = "e2d-${var.name} CA"
  }
}

resource "tls_private_key" "escrow" {
  algorithm = "RSA"
  rsa_bits  = 3072
}

locals {
  ca_cert = coalesce(var.ca_cert, tls_self_signed_cert.first_ca.cert_pem)
  ca_key  = coalesce(var.ca_key, tls_private_key.first_ca.private_key_pem)
}
