# files/health reports the metrics of the namespace e2d. A node that joins or leaves moves no alarm.

locals {
  group_dimensions = { AutoScalingGroupName = local.name }
  alarms = {
    not-serving = {
      namespace   = "e2d"
      metric      = "Serving"
      dimensions  = local.group_dimensions
      least       = 1
      statistic   = "Maximum"
      minutes     = 5
      description = "No node of ${var.name} accepts writes, or none reports."
    }
    not-backed-up = {
      namespace   = "e2d"
      metric      = "BackedUp"
      dimensions  = local.group_dimensions
      least       = 1
      statistic   = "Minimum"
      minutes     = 15
      description = "The backups of ${var.name} are late, missing or unusable, or no node reports."
    }
    # EC2's check misses a dead e2d. In a refresh, a target is missing only during each handover.
    degraded = {
      namespace   = "AWS/NetworkELB"
      metric      = "HealthyHostCount"
      dimensions  = { LoadBalancer = aws_lb.etcd.arn_suffix, TargetGroup = aws_lb_target_group.etcd.arn_suffix }
      least       = local.size
      statistic   = "Maximum"
      minutes     = 20
      description = "The balancer of ${var.name} has fewer than ${local.size} healthy nodes."
    }
  }
}

resource "aws_cloudwatch_metric_alarm" "health" {
  for_each            = { for name, alarm in local.alarms : name => alarm if var.running }
  alarm_name          = "${local.name}-${each.key}"
  alarm_description   = "${each.value.description} Log in with Session Manager, and run sudo e2d status. Terminate instances that hang."
  namespace           = each.value.namespace
  metric_name         = each.value.metric
  dimensions          = each.value.dimensions
  statistic           = each.value.statistic
  period              = 60
  evaluation_periods  = each.value.minutes
  comparison_operator = "LessThanThreshold"
  threshold           = each.value.least
  treat_missing_data  = "breaching"
  alarm_actions       = var.alarm_topic_arns
  ok_actions          = var.alarm_topic_arns

  # The time before an alarm's creation counts as missing data, so the nodes come first.
  depends_on = [aws_autoscaling_group.nodes]
}

# An apply does not wait for its refresh, and the cluster keeps serving if that fails.
resource "aws_autoscaling_notification" "failed_launch" {
  count         = length(var.alarm_topic_arns)
  group_names   = [aws_autoscaling_group.nodes.name]
  notifications = ["autoscaling:EC2_INSTANCE_LAUNCH_ERROR"]
  topic_arn     = var.alarm_topic_arns[count.index]
}
