# The nodes and the balancer can be reached only from the VPC. This droplet leads there.

resource "digitalocean_droplet" "login" {
  name     = "orders-login"
  region   = data.digitalocean_vpc.main.region
  vpc_uuid = data.digitalocean_vpc.main.id
  image    = "debian-13-x64"
  size     = "s-1vcpu-1gb"
  ssh_keys = [var.ssh_key]
}

output "login" {
  value = [for node in module.etcd.nodes : "ssh -J root@${digitalocean_droplet.login.ipv4_address} root@${node}"]
}
