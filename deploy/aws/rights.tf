locals {
  pki_arn = "arn:${local.partition}:ssm:${local.region}:${local.account}:parameter${local.pki_parameters}"

  rights = {
    # These actions cannot be limited to a resource.
    Discovery = {
      Action   = ["autoscaling:DescribeAutoScalingGroups", "ec2:DescribeInstances"]
      Resource = ["*"]
    }
    Hooks = {
      Action   = ["autoscaling:CompleteLifecycleAction", "autoscaling:RecordLifecycleActionHeartbeat"]
      Resource = ["arn:${local.partition}:autoscaling:${local.region}:${local.account}:autoScalingGroup:*:autoScalingGroupName/${local.name}"]
    }
    # With a condition on the prefix, S3 would answer 403 for a missing object.
    Listing = {
      Action   = ["s3:GetLifecycleConfiguration", "s3:ListBucket", "s3:ListBucketVersions"]
      Resource = [aws_s3_bucket.store.arn]
    }
    # Without s3:DeleteObjectVersion, whatever a node deletes can be brought back.
    Backups = {
      Action   = ["s3:AbortMultipartUpload", "s3:DeleteObject", "s3:GetObject", "s3:GetObjectVersion", "s3:PutObject"]
      Resource = ["${aws_s3_bucket.store.arn}/${local.backups}*"]
    }
    Package = {
      Action   = ["s3:GetObjectVersion"]
      Resource = ["${aws_s3_bucket.store.arn}/${aws_s3_object.package.key}"]
    }
    Keys = {
      Action   = ["ssm:GetParametersByPath"]
      Resource = [local.pki_arn, "${local.pki_arn}/*"]
    }
    Decryption = {
      Action    = ["kms:Decrypt"]
      Resource  = [aws_kms_key.parameters.arn]
      Condition = { StringLike = { "kms:EncryptionContext:PARAMETER_ARN" = "${local.pki_arn}/*" } }
    }
    Health = {
      Action    = ["cloudwatch:PutMetricData"]
      Resource  = ["*"]
      Condition = { StringEquals = { "cloudwatch:namespace" = "e2d" } }
    }
    # Session Manager's minimum. AmazonSSMManagedInstanceCore could also read all parameters.
    Login = {
      Action = [
        "ssm:UpdateInstanceInformation",
        "ssmmessages:CreateControlChannel",
        "ssmmessages:CreateDataChannel",
        "ssmmessages:OpenControlChannel",
        "ssmmessages:OpenDataChannel",
      ]
      Resource = ["*"]
    }
  }
}

resource "aws_iam_role" "node" {
  # All regions share IAM's names.
  name = "${local.name}-${local.region}"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "node" {
  name = "e2d"
  role = aws_iam_role.node.name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [for name, right in local.rights : merge({ Sid = name, Effect = "Allow" }, right)]
  })
}

resource "aws_iam_instance_profile" "node" {
  name = aws_iam_role.node.name
  role = aws_iam_role.node.name
}
