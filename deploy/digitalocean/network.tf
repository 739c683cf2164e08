locals {
  admitted = { 22 = coalesce(var.ssh_cidrs, var.client_cidrs), 2379 = var.client_cidrs, 7982 = var.metrics_cidrs }
}

resource "digitalocean_tag" "node" {
  name = local.prefix
}

resource "digitalocean_loadbalancer" "etcd" {
  name        = local.prefix
  region      = var.region
  vpc_uuid    = terraform_data.identity.output.vpc_id
  droplet_tag = digitalocean_tag.node.name
  network     = "INTERNAL"
  type        = "REGIONAL"

  # The most that the API allows. By default, a quiet connection is cut after 60 seconds.
  # DigitalOcean calls this an HTTP setting, so it may not apply to TCP.
  http_idle_timeout_seconds = 600

  firewall { allow = formatlist("cidr:%s", var.client_cidrs) }

  forwarding_rule {
    entry_protocol  = "tcp"
    entry_port      = 2379
    target_protocol = "tcp"
    target_port     = 2379
  }

  healthcheck {
    protocol                 = "http"
    port                     = 7982
    path                     = "/readyz"
    check_interval_seconds   = 5
    response_timeout_seconds = 3
    healthy_threshold        = 2
    unhealthy_threshold      = 2
  }

  lifecycle {
    # No document promises this of an internal balancer, and droplets keep their first certificates' names.
    postcondition {
      condition     = can(cidrhost("${self.ip}/32", 0))
      error_message = "DigitalOcean reports no address for the balancer ${self.name}, and the nodes' certificates need one. Apply again when the control panel shows it."
    }
  }
}

resource "digitalocean_firewall" "node" {
  name = local.prefix
  tags = [digitalocean_tag.node.name]

  dynamic "inbound_rule" {
    for_each = [["tcp", 2379], ["tcp", 2380], ["tcp", 7980], ["udp", 7980]]
    content {
      protocol    = inbound_rule.value[0]
      port_range  = inbound_rule.value[1]
      source_tags = [digitalocean_tag.node.name]
    }
  }

  dynamic "inbound_rule" {
    for_each = [2379, 7982]
    content {
      protocol                  = "tcp"
      port_range                = inbound_rule.value
      source_load_balancer_uids = [digitalocean_loadbalancer.etcd.id]
    }
  }

  dynamic "inbound_rule" {
    for_each = { for port, cidrs in local.admitted : port => cidrs if length(cidrs) > 0 }
    content {
      protocol         = "tcp"
      port_range       = inbound_rule.key
      source_addresses = inbound_rule.value
    }
  }

  # Spaces, the API and the system's updates have no fixed addresses.
  dynamic "outbound_rule" {
    for_each = ["tcp", "udp"]
    content {
      protocol              = outbound_rule.value
      port_range            = "1-65535"
      destination_addresses = ["0.0.0.0/0"]
    }
  }
}
