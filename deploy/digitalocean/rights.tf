# This key is in the user data. Only a droplet's first boot needs it, so replacing it makes the
# user data of running droplets worthless.
resource "digitalocean_spaces_key" "boot" {
  name = digitalocean_spaces_bucket.boot.name
  grant {
    bucket     = digitalocean_spaces_bucket.boot.name
    permission = "read"
  }
}

resource "digitalocean_spaces_key" "store" {
  name = digitalocean_spaces_bucket.store.name
  grant {
    bucket     = digitalocean_spaces_bucket.store.name
    permission = "readwrite"
  }
}

locals {
  boot_key  = digitalocean_spaces_key.boot
  store_key = digitalocean_spaces_key.store
}
