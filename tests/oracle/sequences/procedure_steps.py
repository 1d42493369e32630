"""What operators ordinarily do to brokers and their disks. Each procedure runs unchanged on Kafka and on minikafka."""

import pathlib
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from procedure_checks import OLD_TOPIC
from schedule_admin import WAIT_SECONDS, Admin
from schedule_cluster import ScheduleCluster
from schedule_generator import SEPARATE, Layout
from waiting import eventually

ONE_BROKER = Layout((1,), SEPARATE.controllers)
PARTITION, WHOLE_DIRECTORY = f"{OLD_TOPIC}-0", "."
UNCLEAN = {"unclean.leader.election.enable": "true"}
# `rsync` exits with this if a file of a running broker vanishes.
FILES_VANISHED = 24


@dataclass
class Procedure:
    steps: Callable[[Operator], None]
    layout: Layout = SEPARATE
    config: dict[str, str] = field(default_factory=dict)


class Operator:
    def __init__(self, cluster: ScheduleCluster) -> None:
        self.cluster = cluster
        self.admin = Admin(cluster)

    def stop(self, *brokers: int) -> None:
        """Stops them cleanly in this order, so the last one is the last leader."""
        for broker in brokers:
            self.cluster.stop(broker)

    def stop_all(self) -> None:
        self.stop(*sorted(self.cluster.responsive, reverse=True))

    def start(self, *brokers: int) -> None:
        running = tuple({*self.cluster.responsive, *brokers})
        for broker in brokers:
            self.cluster.launch(broker)
        for broker in running:
            self.cluster.await_broker(broker, running)

    def await_new_logs(self) -> None:
        """The leader of a partition that waits creates none."""
        directories = [self.cluster.data(it) / PARTITION for it in self.cluster.brokers]

        def count() -> int:
            return sum(any(it.glob("*.log")) for it in directories)

        needed = len(directories) if self.cluster.is_kafka else len(directories) - 1
        eventually("the brokers have created their logs", lambda: count() >= needed, WAIT_SECONDS)

    def spare(self, broker: int) -> pathlib.Path:
        return self.cluster.data(broker).with_name("spare")

    def take_disk(self, broker: int) -> None:
        """Leaves a stopped broker an empty directory. Its own becomes the spare."""
        self.cluster.data(broker).rename(self.spare(broker))
        self.cluster.data(broker).mkdir()

    def copy_back(self, broker: int, part: str, replaces: bool) -> None:
        target = self.cluster.data(broker) / part
        if replaces and target.exists():
            shutil.rmtree(target)
        subprocess.run(["cp", "-a", f"{self.spare(broker) / part}/.", target], check=True)

    def rsync(self, broker: int) -> None:
        done = subprocess.run(
            ["rsync", "-a", f"{self.cluster.data(broker)}/", self.spare(broker)], check=False
        )
        assert done.returncode in (0, FILES_VANISHED)

    def mount_spare(self, broker: int) -> None:
        shutil.rmtree(self.cluster.data(broker))
        self.spare(broker).rename(self.cluster.data(broker))


def restore(operator: Operator, part: str, replaces: bool, starts_first: bool) -> None:
    """All brokers lose their disks. The backups are from their clean stops."""
    brokers = operator.cluster.brokers
    operator.stop_all()
    for broker in brokers:
        operator.take_disk(broker)

    if starts_first:
        operator.start(*brokers)
        operator.await_new_logs()
        operator.stop_all()

    for broker in brokers:
        operator.copy_back(broker, part, replaces)
    operator.start(*brokers)


def restore_one_of_three(operator: Operator, part: str, replaces: bool) -> None:
    """The leader loses its disk, copies the logs from the others, and still gets its backup."""
    operator.stop(1)
    operator.take_disk(1)
    operator.start(1)
    operator.admin.await_replicas()

    operator.stop(1)
    operator.copy_back(1, part, replaces)
    operator.start(1)
    operator.admin.await_replicas()


def restore_partition_of_last_leader(operator: Operator) -> None:
    """Only the others have kept the internal topics."""
    operator.stop_all()
    operator.take_disk(1)
    operator.copy_back(1, PARTITION, replaces=False)
    operator.start(1)
    operator.start(2, 3)


def migrate_one_at_a_time(operator: Operator) -> None:
    for broker in operator.cluster.brokers:
        operator.stop(broker)
        operator.take_disk(broker)
        operator.copy_back(broker, WHOLE_DIRECTORY, replaces=False)
        operator.start(broker)
        operator.admin.await_replicas()


def migrate_in_two_passes(operator: Operator) -> None:
    brokers = operator.cluster.brokers
    for broker in brokers:
        operator.rsync(broker)
    operator.stop_all()
    for broker in brokers:
        operator.rsync(broker)
        operator.mount_spare(broker)
    operator.start(*brokers)


def recreate_beside_the_others(operator: Operator, brokers: tuple[int, ...]) -> None:
    operator.stop(*brokers)
    for broker in brokers:
        operator.take_disk(broker)
    operator.start(*brokers)


def recreate_after_a_full_stop(
    operator: Operator, emptied: tuple[int, ...], returning: tuple[int, ...]
) -> None:
    """Broker 1 was the last leader. The brokers return one after the other."""
    operator.stop_all()
    for broker in emptied:
        operator.take_disk(broker)
    for broker in returning:
        operator.start(broker)


def change_minimum(operator: Operator, minimum: int, returning: tuple[int, ...]) -> None:
    """Brokers 2 and 1 leave the ISR last, and so have every committed record. Broker 3 only passes the change on."""
    operator.stop_all()
    operator.start(3)
    operator.admin.configure(OLD_TOPIC, "min.insync.replicas", minimum)
    operator.start(*returning)


def restores() -> dict[str, Procedure]:
    ways = {
        "before-first-start": {"replaces": False, "starts_first": False},
        "over-new": {"replaces": False, "starts_first": True},
        "in-place-of-new": {"replaces": True, "starts_first": True},
    }
    procedures = {}
    for what, part in (("partition", PARTITION), ("broker", WHOLE_DIRECTORY)):
        for way, arguments in ways.items():
            steps = partial(restore, part=part, **arguments)
            procedures[f"restore-{what}-{way}-only-broker"] = Procedure(steps, ONE_BROKER)
            procedures[f"restore-{what}-{way}-all-brokers"] = Procedure(steps)

    procedures["restore-partition-before-first-start-last-leader"] = Procedure(
        restore_partition_of_last_leader
    )
    procedures["restore-partition-in-place-one-broker"] = Procedure(
        partial(restore_one_of_three, part=PARTITION, replaces=True)
    )
    procedures["restore-broker-over-new-one-broker"] = Procedure(
        partial(restore_one_of_three, part=WHOLE_DIRECTORY, replaces=False)
    )
    return procedures


def recreations() -> dict[str, Procedure]:
    ways = {
        "two-beside-the-third": partial(recreate_beside_the_others, brokers=(1, 2)),
        "two-after-full-stop": partial(recreate_after_a_full_stop, emptied=(1, 2), returning=(3, 2, 1)),
        "all": partial(recreate_after_a_full_stop, emptied=(1, 2, 3), returning=(1, 2, 3)),
        "all-one-stays-away": partial(recreate_after_a_full_stop, emptied=(1, 2, 3), returning=(1, 2)),
    }
    procedures = {
        "recreate-one-beside-the-others": Procedure(partial(recreate_beside_the_others, brokers=(1,)))
    }
    for way, steps in ways.items():
        procedures[f"recreate-{way}"] = Procedure(steps)
        procedures[f"recreate-{way}-unclean"] = Procedure(steps, config=UNCLEAN)
    return procedures


PROCEDURES = {
    **restores(),
    "migrate-cp-one-at-a-time": Procedure(migrate_one_at_a_time),
    "migrate-rsync-in-two-passes": Procedure(migrate_in_two_passes),
    **recreations(),
    "lower-minimum-leader-returns": Procedure(partial(change_minimum, minimum=1, returning=(1,))),
    "lower-minimum-follower-returns": Procedure(partial(change_minimum, minimum=1, returning=(2,))),
    "raise-minimum-all-return": Procedure(partial(change_minimum, minimum=3, returning=(1, 2))),
}
