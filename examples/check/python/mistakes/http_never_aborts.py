"""Mistake: it does not abort a failed transaction, so no other can begin."""

import os
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

from confluent_kafka import KafkaException, Producer

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "transactional.id": "api"})
producer.init_transactions()


class Orders(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order = self.rfile.read(int(self.headers["Content-Length"]))
        try:
            producer.begin_transaction()
            producer.produce("out", order)
            producer.commit_transaction()
            self.send_response(200)
        except KafkaException as error:
            print(f"a write failed: {error}")
            self.send_response(503)
        self.send_header("Content-Length", "0")
        self.end_headers()


HTTPServer(("127.0.0.1", int(sys.argv[1])), Orders).serve_forever()
