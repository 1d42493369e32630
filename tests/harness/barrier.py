"""The one barrier after a change to a cluster. `Cluster.create` and `Cluster.heal` end with it.

A controller responds once a change is committed. The brokers apply it later, and a new leader then writes its
epoch checkpoint before it accepts writes. A test that goes on earlier races with all of these.
"""

from waiting import eventually

STALL_SECONDS = 30


def await_metadata(cluster):
    """Waits until every undisturbed broker has the metadata that is committed now."""
    nodes = [node for node in cluster.nodes if node.is_undisturbed()]
    committed = max((committed_offset(node.get("/v1/state")) for node in nodes), default=-1)

    def pending():
        offsets = {id: metadata_offset(state) for id, state in broker_states(cluster).items()}
        return [f"broker {id} is at offset {offset}" for id, offset in offsets.items() if offset < committed]

    await_none(f"the brokers have the metadata up to offset {committed}", pending)


def await_replicas(cluster, topic=None, *, in_sync=False):
    """Also waits until the leaders accept writes and their followers have fetched.

    With `in_sync`, the brokers must be unfenced and in all their ISRs. Brokers that the test has stopped or given
    a fault are left out.
    """
    await_metadata(cluster)

    def pending():
        states = broker_states(cluster)
        found = [f"broker {id} is fenced" for id in states if in_sync and states[id]["broker"]["fenced"]]
        for described in cluster.metadata(topic, at=min(states))["Topics"] if states else []:
            assert not described["ErrorCode"], described
            for partition in described["Partitions"]:
                found += pending_replicas(described["Name"], partition, states, in_sync)
        return found

    await_none("the replicas have their roles", pending)


def pending_replicas(topic, partition, states, in_sync):
    """Describes each replica of a partition, given as in a Metadata response, that is not ready."""
    index = partition["PartitionIndex"]
    expected = states.keys() & partition["ReplicaNodes"]
    replicas = {
        id: replica
        for id in expected
        for replica in states[id]["replicas"]
        if (replica["topic"], replica["partition"]) == (topic, index)
    }
    # A replica on a full disk stays offline.
    online = {id for id, replica in replicas.items() if not replica["offline_reason"]}
    leader = replicas.get(partition["LeaderId"], {"followers": []})
    silent = {it["broker"] for it in leader["followers"] if it["asked_ms_ago"] is None}
    for id in sorted(expected):
        name = f"{topic}-{index} on broker {id}"
        if id not in replicas:
            yield f"{name} does not exist"
        elif id not in online:
            continue
        elif replicas[id]["leader_epoch"] != partition["LeaderEpoch"]:
            yield f"{name} is in another leader epoch"
        elif id == partition["LeaderId"] and not replicas[id]["takes_writes"]:
            yield f"{name} accepts no writes"
        elif id in silent:
            yield f"{name} has not fetched"
        elif in_sync and id not in partition["IsrNodes"]:
            yield f"{name} is out of sync at offset {replicas[id]['log_end_offset']}"
        elif in_sync and not online <= set(replicas[id]["isr"]):
            yield f"{name} has the ISR {replicas[id]['isr']}"


def await_none(what, find_pending):
    """Waits until nothing is pending, for as long as that list keeps changing."""
    pending = []

    def is_done():
        pending[:] = find_pending()
        assert not pending, pending[:10]
        return True

    eventually(what, is_done, STALL_SECONDS, every=0.01, up_to=0.05, progress=lambda: pending)


def broker_states(cluster):
    return {id: node.get("/v1/state") for id, node in cluster.brokers.items() if node.is_undisturbed()}


def metadata_offset(state):
    offset = state["broker"]["metadata_offset"]
    return -1 if offset is None else offset


def committed_offset(state):
    """The last metadata offset that a node knows to be committed."""
    return state["raft"]["commit"] - 1 if "raft" in state else metadata_offset(state)
