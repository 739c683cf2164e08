# A key to Spaces opens whole buckets. There are two, so that the key to the backups gives
# neither the CA's key nor a way to change the package.

locals {
  spaces         = "https://${var.region}.digitaloceanspaces.com"
  store          = "${local.spaces}/${digitalocean_spaces_bucket.store.name}/backups/"
  package_sha256 = filesha256(var.package)
  is_first_apply = try(digitalocean_spaces_bucket_object.ca["ca.key"].metadata.created, "") == plantimestamp()
}

resource "digitalocean_spaces_bucket" "store" {
  name          = "${local.prefix}-backups"
  region        = var.region
  acl           = "private"
  force_destroy = false
  versioning {
    enabled = true
  }
  lifecycle_rule {
    id                                     = "removed-backups"
    enabled                                = true
    abort_incomplete_multipart_upload_days = 1
    noncurrent_version_expiration {
      # The time to notice a deletion, holidays included.
      days = 14
    }
    expiration {
      expired_object_delete_marker = true
    }
  }

  # A destroy stops at a bucket that has backups, so it never gets to the keys that open them.
  depends_on = [digitalocean_spaces_bucket_object.ca, tls_private_key.escrow]
}

# Permits the first, empty cluster, which deletes it. Only the apply that creates the keys writes
# it. A later apply that misses it writes outside the store instead, where it means nothing.
resource "digitalocean_spaces_bucket_object" "permit" {
  region  = var.region
  bucket  = digitalocean_spaces_bucket.store.name
  key     = local.is_first_apply ? "backups/new-cluster.json" : "permit-used"
  acl     = "private"
  content = jsonencode({ format = 1 })
  lifecycle {
    ignore_changes = [key, content]
  }
}

resource "digitalocean_spaces_bucket" "boot" {
  name          = "${local.prefix}-boot"
  region        = var.region
  acl           = "private"
  force_destroy = false
  # An earlier CA's key opens earlier backups.
  versioning {
    enabled = true
  }
}

resource "digitalocean_spaces_bucket_object" "ca" {
  for_each = toset(["ca.crt", "ca.key"])
  region   = var.region
  bucket   = digitalocean_spaces_bucket.boot.name
  key      = each.key
  acl      = "private"
  content  = each.key == "ca.key" ? local.ca_key : local.ca_cert
  metadata = { created = plantimestamp() }
  lifecycle {
    ignore_changes = [metadata]
    precondition {
      condition     = (var.ca_cert == null) == (var.ca_key == null)
      error_message = "Give both ca_cert and ca_key, or neither."
    }
  }
}

resource "digitalocean_spaces_bucket_object" "credentials" {
  for_each = toset(["e2d.conf", "token"])
  region   = var.region
  bucket   = digitalocean_spaces_bucket.boot.name
  key      = each.key
  acl      = "private"
  content  = each.key == "token" ? var.discovery_token : <<-END
    SPACES_ACCESS_KEY=${local.store_key.access_key}
    SPACES_SECRET_KEY=${local.store_key.secret_key}
  END
}

resource "digitalocean_spaces_bucket_object" "package" {
  region = var.region
  bucket = digitalocean_spaces_bucket.boot.name
  key    = "${local.package_sha256}.deb"
  acl    = "private"
  source = var.package
}
