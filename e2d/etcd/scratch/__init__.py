"""
Runs etcd's programs on scratch directories, for restores and drills.

`e2d.etcd.scratch.tools` has the public object. It restores with
`e2d.etcd.scratch.restore_tool` and runs etcd with `e2d.etcd.scratch.server`. Both start
their processes with `e2d.etcd.scratch.programs`.
"""
