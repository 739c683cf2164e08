# Three nodes of e2d on droplets. The manual's page is docs/guide/clouds/digitalocean.rst.

terraform {
  required_version = ">= 1.6"
  required_providers {
    digitalocean = { source = "digitalocean/digitalocean", version = "~> 2.99" }
    tls          = { source = "hashicorp/tls", version = "~> 4.3" }
  }
}

locals {
  size     = 3
  identity = { name = var.name, region = var.region, vpc_id = var.vpc_id }
  # All regions share the tags, and all customers the names of buckets.
  prefix = "e2d-${var.name}-${substr(terraform_data.identity.output.vpc_id, 0, 8)}"
}

resource "terraform_data" "identity" {
  input = local.identity
  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input == local.identity
      error_message = "Another name, region or vpc_id would destroy all droplets at once. Go back to ${jsonencode(self.input)}, and call the module again for another cluster."
    }
  }
}

# An apply would change all three at once, and cannot wait for a node. So changes reach a node
# only when it is replaced.

# Unformatted, because DigitalOcean would mount a formatted one elsewhere.
resource "digitalocean_volume" "node" {
  count  = local.size
  name   = "${local.prefix}-${count.index}"
  region = var.region
  size   = var.disk_gib
  lifecycle {
    ignore_changes = all
  }
}

resource "digitalocean_droplet" "node" {
  count      = local.size
  name       = "${var.name}-${count.index}"
  region     = var.region
  vpc_uuid   = var.vpc_id
  image      = var.image_id
  size       = var.instance_type
  ssh_keys   = var.ssh_keys
  tags       = [digitalocean_tag.node.name]
  volume_ids = [digitalocean_volume.node[count.index].id]
  user_data  = local.user_data

  # e2d saves the last writes when it stops.
  graceful_shutdown = true

  lifecycle {
    ignore_changes       = [image, name, region, size, ssh_keys, user_data, vpc_uuid]
    replace_triggered_by = [digitalocean_volume.node[count.index].id]
  }
  # At a destroy, too: the nodes need their key to Spaces until they have stopped.
  depends_on = [
    digitalocean_firewall.node,
    digitalocean_spaces_bucket_object.credentials,
    digitalocean_spaces_bucket_object.permit,
  ]
}
