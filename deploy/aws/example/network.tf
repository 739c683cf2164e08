# The instances reach AWS's APIs from public addresses, which cost less than three NAT gateways.
# Their security group admits nothing from the internet.

data "aws_availability_zones" "all" {
  filter {
    name   = "zone-type"
    values = ["availability-zone"]
  }
}

data "aws_ec2_instance_type_offerings" "zones" {
  location_type = "availability-zone"
  filter {
    name   = "instance-type"
    values = [local.instance_type]
  }
  filter {
    name   = "location"
    values = data.aws_availability_zones.all.names
  }
  lifecycle {
    postcondition {
      condition     = length(self.locations) >= 3
      error_message = "This region does not offer ${local.instance_type} in three zones. Name another, as in -var instance_type=m6i.large."
    }
  }
}

resource "aws_vpc" "main" {
  cidr_block           = "10.0.0.0/16"
  enable_dns_hostnames = true
}

resource "aws_subnet" "zone" {
  count                   = 3
  vpc_id                  = aws_vpc.main.id
  availability_zone       = sort(data.aws_ec2_instance_type_offerings.zones.locations)[count.index]
  cidr_block              = cidrsubnet(aws_vpc.main.cidr_block, 8, count.index)
  map_public_ip_on_launch = true
  lifecycle {
    # A new zone in the region must not move a subnet.
    ignore_changes = [availability_zone]
  }
}

resource "aws_internet_gateway" "main" {
  vpc_id = aws_vpc.main.id
}

resource "aws_route_table" "main" {
  vpc_id = aws_vpc.main.id
  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.main.id
  }
}

resource "aws_route_table_association" "zone" {
  count          = 3
  subnet_id      = aws_subnet.zone[count.index].id
  route_table_id = aws_route_table.main.id
}
