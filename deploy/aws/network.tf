data "aws_subnet" "given" {
  count = local.size
  id    = var.subnet_ids[count.index]
}

locals {
  vpc_id      = data.aws_subnet.given[0].vpc_id
  client_port = 2379
  ready_port  = 7982 # files/ready.socket
}

resource "aws_security_group" "node" {
  name   = "${local.name}-node"
  vpc_id = local.vpc_id
  dynamic "ingress" {
    for_each = [["tcp", 2380], ["tcp", 7980], ["udp", 7980]]
    content {
      protocol  = ingress.value[0]
      from_port = ingress.value[1]
      to_port   = ingress.value[1]
      self      = true
    }
  }
  ingress {
    protocol        = "tcp"
    from_port       = local.client_port
    to_port         = local.client_port
    self            = true
    security_groups = [aws_security_group.balancer.id]
    cidr_blocks     = var.client_cidrs
  }
  ingress {
    protocol        = "tcp"
    from_port       = local.ready_port
    to_port         = local.ready_port
    security_groups = [aws_security_group.balancer.id]
  }
  egress {
    protocol         = "-1"
    from_port        = 0
    to_port          = 0
    cidr_blocks      = ["0.0.0.0/0"]
    ipv6_cidr_blocks = ["::/0"]
  }
}

resource "aws_security_group" "balancer" {
  name   = "${local.name}-balancer"
  vpc_id = local.vpc_id
  ingress {
    protocol    = "tcp"
    from_port   = local.client_port
    to_port     = local.client_port
    cidr_blocks = var.client_cidrs
  }
  dynamic "egress" {
    for_each = [local.client_port, local.ready_port]
    content {
      protocol    = "tcp"
      from_port   = egress.value
      to_port     = egress.value
      cidr_blocks = data.aws_subnet.given[*].cidr_block
    }
  }
  lifecycle {
    precondition {
      condition     = length(toset(data.aws_subnet.given[*].availability_zone)) == local.size
      error_message = "The subnet_ids are in ${join(", ", data.aws_subnet.given[*].availability_zone)}. Give one in each of three zones."
    }
    precondition {
      condition     = length(toset(data.aws_subnet.given[*].vpc_id)) == 1
      error_message = "The subnet_ids are in several VPCs. Give three of one VPC."
    }
  }
}

resource "aws_lb" "etcd" {
  name               = local.name
  load_balancer_type = "network"
  internal           = true
  subnets            = var.subnet_ids
  security_groups    = [aws_security_group.balancer.id]
  # Each zone has only one member.
  enable_cross_zone_load_balancing = true
}

resource "aws_lb_target_group" "etcd" {
  name     = local.name
  vpc_id   = local.vpc_id
  protocol = "TCP"
  port     = local.client_port
  # Otherwise a node could not reach itself through the balancer.
  preserve_client_ip = false
  # This ends the clients' connections to an instance that leaves the group.
  connection_termination = true
  deregistration_delay   = 10
  health_check {
    protocol            = "HTTP"
    port                = local.ready_port
    path                = "/readyz"
    matcher             = "200"
    interval            = 5
    timeout             = 2
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_listener" "etcd" {
  load_balancer_arn = aws_lb.etcd.arn
  protocol          = "TCP"
  port              = local.client_port
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.etcd.arn
  }
}
