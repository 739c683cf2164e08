# Three nodes of e2d in an Auto Scaling group. The manual's page is docs/guide/clouds/aws.rst.

terraform {
  required_version = ">= 1.6"
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.46" }
    tls = { source = "hashicorp/tls", version = "~> 4.3" }
  }
}

data "aws_caller_identity" "current" {}
data "aws_partition" "current" {}
data "aws_region" "current" {}

locals {
  name      = "e2d-${var.name}"
  size      = 3
  account   = data.aws_caller_identity.current.account_id
  partition = data.aws_partition.current.partition
  region    = data.aws_region.current.region

  architecture     = endswith(var.package, "_arm64.deb") ? "arm64" : "amd64"
  ec2_architecture = { amd64 = "x86_64", arm64 = "arm64" }[local.architecture]
  package_sha256   = filesha256(var.package)
}

data "aws_ec2_instance_type" "node" {
  instance_type = coalesce(var.instance_type, { amd64 = "m6i.large", arm64 = "m6g.large" }[local.architecture])
  lifecycle {
    postcondition {
      condition     = contains(self.supported_architectures, local.ec2_architecture)
      error_message = "The instance_type ${self.instance_type} cannot run a package for ${local.architecture}. Change one of them."
    }
  }
}

data "aws_ami" "node" {
  # Debian's account: https://wiki.debian.org/Cloud/AmazonEC2Image
  owners             = var.image_id == null ? ["136693071363"] : null
  most_recent        = var.image_id == null
  include_deprecated = true
  filter {
    name   = var.image_id == null ? "name" : "image-id"
    values = [coalesce(var.image_id, "debian-13-${local.architecture}-*")]
  }
  lifecycle {
    postcondition {
      condition     = self.architecture == local.ec2_architecture
      error_message = "The image_id ${self.id} cannot run a package for ${local.architecture}. Change one of them."
    }
  }
}

# A newer stock image is taken only with a new package, which replaces the instances anyway.
resource "terraform_data" "image" {
  input            = { id = data.aws_ami.node.id, root_device = data.aws_ami.node.root_device_name }
  triggers_replace = [local.package_sha256, local.architecture, var.image_id]
  lifecycle {
    ignore_changes = [input]
  }
}

resource "aws_launch_template" "node" {
  name                   = local.name
  image_id               = terraform_data.image.output.id
  instance_type          = local.instance_type
  vpc_security_group_ids = [aws_security_group.node.id]
  user_data              = local.user_data
  iam_instance_profile {
    arn = aws_iam_instance_profile.node.arn
  }
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  block_device_mappings {
    device_name = terraform_data.image.output.root_device
    ebs {
      volume_type           = "gp3"
      volume_size           = var.disk_gib
      encrypted             = true
      delete_on_termination = true
    }
  }
  dynamic "instance_market_options" {
    for_each = var.spot ? ["spot"] : []
    content {
      market_type = "spot"
    }
  }
  lifecycle {
    precondition {
      # EC2's limit applies before the encoding in base64.
      condition     = length(local.user_data) * 3 / 4 <= 16384
      error_message = "The user data exceeds EC2's limit of 16 KB. Shorten the settings."
    }
  }
}

# The provider's time-out gives no cause, but it quotes the next line.
resource "aws_autoscaling_group" "nodes" { # for the cause of a time-out, run: aws autoscaling describe-scaling-activities
  name                = local.name
  min_size            = 0
  desired_capacity    = var.running ? local.size : 0
  max_size            = local.size + 1
  vpc_zone_identifier = var.subnet_ids
  target_group_arns   = [aws_lb_target_group.etcd.arn]
  capacity_rebalance  = var.spot

  # With "ELB", a loss of quorum would terminate the survivor that has the newest data.
  # There is no instance_maintenance_policy either: it would keep broken instances until
  # their successors serve, while a restore waits for them to be terminated.
  health_check_type = "EC2"

  # A first launch may fail until IAM's new roles are known everywhere. The group tries again.
  # capacity.tf looks for the causes that would last.
  ignore_failed_scaling_activities = true
  wait_for_capacity_timeout        = "20m"

  launch_template {
    id      = aws_launch_template.node.id
    version = aws_launch_template.node.latest_version
  }

  # Unlike separate resources, these exist before the first launch. files/lifecycle completes them.
  initial_lifecycle_hook {
    name                 = "e2d-launch"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_LAUNCHING"
    default_result       = "ABANDON"
    heartbeat_timeout    = 900
  }
  initial_lifecycle_hook {
    name                 = "e2d-terminate"
    lifecycle_transition = "autoscaling:EC2_INSTANCE_TERMINATING"
    default_result       = "CONTINUE"
    # A hung instance is terminated, and so counts as gone, only after this time.
    heartbeat_timeout = 300
  }

  instance_refresh {
    strategy = "Rolling"
    preferences {
      # One instance is launched, and then one is terminated, however AWS rounds: see
      # MaxHealthyPercentage of RefreshPreferences in its API reference.
      min_healthy_percentage = 100
      max_healthy_percentage = 110
      # The launch hook has done the waiting. The default would add five minutes.
      instance_warmup = 60
      # There is no auto_rollback. The provider changes the group before it starts the refresh, so
      # AWS would roll back to the broken version:
      # https://github.com/hashicorp/terraform-provider-aws/issues/34189
    }
  }

  tag {
    key                 = "Name"
    value               = local.name
    propagate_at_launch = true
  }

  timeouts {
    delete = "30m"
  }
  lifecycle {
    # A change would replace the whole group.
    ignore_changes = [initial_lifecycle_hook]
  }
  # At a destroy, too: the nodes need their rights to save the last writes.
  depends_on = [aws_iam_role_policy.node, aws_lb_listener.etcd, aws_s3_object.permit]
}
