#!/usr/bin/env python3
"""One fetcher thread or four, over a slow line. 慢速链路上，一个还是四个 fetcher 线程？"""
import json

from stage import Stage

with Stage("How many fetcher threads does a follower need?", "follower 需要多少个 fetcher 线程？", "fetchers") as s:
    s.step("Inside kafka1 a cluster of its own starts; its follower catches up from an empty disk, with 20 ms to its leaders.",
           "在 kafka1 里另起一个集群；它的 follower 从空磁盘开始追赶，到 leader 的往返时间为 20 毫秒。")
    said = s.compose("exec", "-T", "kafka1", "minikafka", "bench", "fetchers", "--threads", "1,4", "--rtt", "20", "--partitions", "12", "--sizes", "small",
                     "--spread", "even", "--volume", "32", "--json")
    cells = json.loads(next(line for line in said.splitlines() if line.startswith("{")))["cells"]
    speeds = {cell["threads"]: cell["figures"]["mb_per_s"] for cell in cells}
    speeds = {threads: speed["median"] if isinstance(speed, dict) else speed for threads, speed in speeds.items()}
    for threads, speed in speeds.items():
        s.say(f"  num.replica.fetchers={threads}: {speed:.1f} MB/s", f"  num.replica.fetchers={threads}：{speed:.1f} MB/s")
    s.say("  A thread has one request under way: its speed is the size of an answer divided by the round trip.",
          "  一个线程同时只有一个请求在途：速度 = 一次应答的大小 ÷ 往返时间。")
    s.say(f"  Four threads are {speeds[4] / speeds[1]:.1f} times as fast. A busy machine lowers that.", f"  四个线程的速度是一个的 {speeds[4] / speeds[1]:.1f} 倍；机器繁忙时会更低。")
    used = {cell["threads"]: sum(thread["partitions"] > 0 for thread in cell["threads_of"]) for cell in cells}
    s.check(used == {1: 2, 4: 8}, f"the follower caught up from its two leaders with {used[1]} threads, then with {used[4]}",
            f"follower 先用 {used[1]} 个线程、再用 {used[4]} 个线程追上了两个 leader")
