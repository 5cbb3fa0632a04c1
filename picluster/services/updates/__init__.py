"""Updates of services that undo themselves (docs/guides/updates.md).

    versions    the version that a node should have                         on the controller
    planner     which apps get an update                                    on the controller
    update      `Update(old, new)`, which describes and carries out itself  on the controller
    deployment  what nodes do before and after the updates                  on the controller
    rollout     stages an update on all nodes, tries it on one, concludes   on the controller
    requests    what the controller asks a node's program
    remote      answers a running trial, and waits for one that an earlier command has left
    record      an update as a node stores it; `items` are its files, images and stamps
    trial       whether a new version works
    system      the node's part: its files, the data, and the program that changes both

The data decides which version runs. A volume names the version that wrote it, and a node that lacks this version
does not start on it (`picluster.volumes.system.data_versions`). While an update is open, each start of the service first
puts in place the files that belong to its data. So no interruption, and no takeover, starts an earlier version on later
data.
"""
