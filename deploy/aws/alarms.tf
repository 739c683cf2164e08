# files/health reports the metrics. A node that joins or leaves moves neither alarm.

locals {
  alarms = {
    not-serving = {
      metric      = "Serving"
      statistic   = "Maximum"
      minutes     = 5
      description = "No node of ${var.name} accepts writes, or none reports."
    }
    not-backed-up = {
      metric      = "BackedUp"
      statistic   = "Minimum"
      minutes     = 15
      description = "The backups of ${var.name} are late or unusable, or no node reports."
    }
  }
}

resource "aws_cloudwatch_metric_alarm" "health" {
  for_each            = { for name, alarm in local.alarms : name => alarm if var.running }
  alarm_name          = "${local.name}-${each.key}"
  alarm_description   = "${each.value.description} Log in with Session Manager, and run: sudo e2d status"
  namespace           = "e2d"
  metric_name         = each.value.metric
  dimensions          = { AutoScalingGroupName = aws_autoscaling_group.nodes.name }
  statistic           = each.value.statistic
  period              = 60
  evaluation_periods  = each.value.minutes
  comparison_operator = "LessThanThreshold"
  threshold           = 1
  treat_missing_data  = "breaching"
  alarm_actions       = var.alarm_topic_arns
  ok_actions          = var.alarm_topic_arns
}

# An apply does not wait for its refresh, and the cluster keeps serving if that fails.
resource "aws_autoscaling_notification" "failed_launch" {
  count         = length(var.alarm_topic_arns)
  group_names   = [aws_autoscaling_group.nodes.name]
  notifications = ["autoscaling:EC2_INSTANCE_LAUNCH_ERROR"]
  topic_arn     = var.alarm_topic_arns[count.index]
}
