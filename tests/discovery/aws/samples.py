"""An answer of EC2."""

from __future__ import annotations

PAGE = """<?xml version="1.0" encoding="UTF-8"?>
<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
  <reservationSet><item><instancesSet><item>
    <networkInterfaceSet>
      <item><privateIpAddress>10.9.9.9</privateIpAddress></item>
    </networkInterfaceSet>
    <instanceId>i-12345678</instanceId>
    <instanceState><code>16</code><name>running</name></instanceState>
    <privateIpAddress>10.0.0.1</privateIpAddress>
    <ipv6Address>fd00::1</ipv6Address>
  </item></instancesSet></item></reservationSet>
</DescribeInstancesResponse>"""
