locals {
  backups = "backups/"
  store   = "s3://${aws_s3_bucket.store.bucket}/${local.backups}"
}

# S3 encrypts a new bucket and blocks public access to it. A resource for that block would
# remove it at a destroy.
resource "aws_s3_bucket" "store" {
  bucket        = "${local.name}-${local.account}-${local.region}"
  force_destroy = false

  # A destroy stops at a bucket that has backups, so it never gets to the keys that open them.
  depends_on = [aws_ssm_parameter.ca_cert, aws_ssm_parameter.ca_key, aws_ssm_parameter.escrow_key]
}

resource "aws_s3_bucket_versioning" "store" {
  bucket = aws_s3_bucket.store.bucket
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "store" {
  bucket = aws_s3_bucket_versioning.store.bucket
  rule {
    id     = "removed-backups"
    status = "Enabled"
    filter {
      prefix = local.backups
    }
    noncurrent_version_expiration {
      # The time to notice a deletion, holidays included.
      noncurrent_days = 14
    }
    expiration {
      expired_object_delete_marker = true
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
}

# Permits the first, empty cluster, which deletes it. Only the apply that creates the keys writes
# it. A later apply that misses it writes outside the store instead, where it means nothing.
resource "aws_s3_object" "permit" {
  bucket  = aws_s3_bucket_versioning.store.bucket
  key     = local.is_first_apply ? "${local.backups}new-cluster.json" : "permit-used"
  content = jsonencode({ format = 1 })
  override_provider {
    default_tags {
      tags = {}
    }
  }
  lifecycle {
    ignore_changes = [key, content]
  }
}

# Each version of the launch template names a version of this object, and those never expire.
# If the key changed with the package, an apply would delete the package of the old template.
resource "aws_s3_object" "package" {
  bucket      = aws_s3_bucket_versioning.store.bucket
  key         = "package/e2d.deb"
  source      = var.package
  source_hash = local.package_sha256

  # An object can have only ten tags.
  override_provider {
    default_tags {
      tags = {}
    }
  }
}
