"""At least once: an API on a port writes to `orders`, and a worker copies that topic to a file."""

import os
import sys
import threading
from concurrent.futures import Future
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from confluent_kafka import Consumer, KafkaError, Producer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})


class Orders(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order = self.rfile.read(int(self.headers["Content-Length"]))
        delivery: Future[KafkaError | None] = Future()
        producer.produce("orders", order, order, on_delivery=lambda error, _: delivery.set_result(error))
        self.send_response(503 if delivery.result() else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()


def report_deliveries() -> None:
    while True:
        producer.poll(0.01)


api = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Orders)
threading.Thread(target=report_deliveries, daemon=True).start()
threading.Thread(target=api.serve_forever, daemon=True).start()

group = {"group.id": "worker", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["orders"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    if records:
        with open(sys.argv[2], "ab") as file:
            file.writelines((record.value() or b"") + b"\n" for record in records)
        consumer.commit(asynchronous=False)
