# Refuses a plan whose instances EC2 would not launch. The group itself would only time out.

locals {
  instance_type   = data.aws_ec2_instance_type.node.instance_type
  checks_capacity = var.check_capacity && var.running

  # The standard families share one quota for on-demand instances, and one for spot instances.
  is_standard = can(regex("^([acdhimrtz]|i[ms])[0-9]", local.instance_type))
  quota_code  = var.spot ? "L-34B43A08" : "L-1216C47A"
  # A refresh has one more instance.
  needed_vcpus = (local.size + 1) * data.aws_ec2_instance_type.node.default_vcpus
}

# An error of the provider quotes the first line of its block, with the comment.

data "aws_servicequotas_service_quota" "vcpus" { # check_capacity = false skips this
  count        = local.checks_capacity && local.is_standard ? 1 : 0
  service_code = "ec2"
  quota_code   = local.quota_code
  lifecycle {
    postcondition {
      condition     = self.value >= local.needed_vcpus
      error_message = <<-END
        The account's quota in ${local.region} is ${self.value} vCPUs, but three ${local.instance_type} and a fourth during a change need ${local.needed_vcpus}. Choose a smaller instance_type, set check_capacity = false, or ask for more:
          aws service-quotas request-service-quota-increase --region ${local.region} --service-code ec2 --quota-code ${local.quota_code} --desired-value ${local.needed_vcpus}
      END
    }
  }
}

data "aws_ec2_instance_type_offerings" "node" { # check_capacity = false skips this
  count         = local.checks_capacity ? 1 : 0
  location_type = "availability-zone"
  filter {
    name   = "instance-type"
    values = [local.instance_type]
  }
  lifecycle {
    postcondition {
      condition     = length(setsubtract(data.aws_subnet.given[*].availability_zone, self.locations)) == 0
      error_message = "EC2 does not offer ${local.instance_type} in ${join(", ", setsubtract(data.aws_subnet.given[*].availability_zone, self.locations))}. Choose another instance_type, or other subnet_ids."
    }
  }
}
