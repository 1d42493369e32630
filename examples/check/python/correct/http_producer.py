"""At least once: it responds to a POST with the result of the write. Its argument is the port."""

import os
import sys
import threading
from concurrent.futures import Future
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from confluent_kafka import KafkaError, Producer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})


class Orders(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order = self.rfile.read(int(self.headers["Content-Length"]))
        delivery: Future[KafkaError | None] = Future()
        producer.produce("out", order, on_delivery=lambda error, _: delivery.set_result(error))
        self.send_response(503 if delivery.result() else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()


def report_deliveries() -> None:
    while True:
        producer.poll(0.01)


threading.Thread(target=report_deliveries, daemon=True).start()
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Orders).serve_forever()
