# Not tested on AWS: only checked against the documentation and source of the aws-asg target.
#
# Credentials come from the AWS SDK's default chain. They need these autoscaling actions: CreateOrUpdateTags,
# DescribeAutoScalingGroups, DescribeInstanceRefreshes, DescribeScalingActivities, TerminateInstanceInAutoScalingGroup
# and UpdateAutoScalingGroup.
target "aws-asg" {
  driver = "aws-asg"

  config = {
    nomad_address = "unix:///opt/nomad-autoscaler/run/guard.sock" # the guard_socket of agent.hcl

    aws_region = "us-east-1"

    # Each attempt to confirm an action blocks the pool for 10 s. An unconfirmed order still stands.
    retry_attempts = "3"
  }
}
