"""At least once: it stores each POST in SQLite, and a relay leases the rows for three minutes to send them."""

import os
import sqlite3
import sys
import threading
import time
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from confluent_kafka import KafkaError, Message, Producer

database = sqlite3.connect(sys.argv[2], isolation_level=None, check_same_thread=False)
lock = threading.Lock()


def execute(statement: str, *values: object) -> list[tuple[int, bytes]]:
    with lock:
        return database.execute(statement, values).fetchall()


class Orders(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        execute("INSERT INTO outbox (value) VALUES (?)", self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()


def on_delivery(row: int, error: KafkaError | None, _: Message) -> None:
    execute("UPDATE outbox SET lease = 0 WHERE id = ?" if error else "DELETE FROM outbox WHERE id = ?", row)


execute("PRAGMA journal_mode = WAL")
execute("CREATE TABLE IF NOT EXISTS outbox (id INTEGER PRIMARY KEY AUTOINCREMENT, value, lease DEFAULT 0)")
api = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Orders)
threading.Thread(target=api.serve_forever, daemon=True).start()

producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "enable.idempotence": True})
while True:
    now = time.time()
    for row, value in execute(
        "UPDATE outbox SET lease = ? WHERE lease < ? RETURNING id, value", now + 180, now
    ):
        producer.produce("out", value, on_delivery=partial(on_delivery, row))
    producer.flush()
    time.sleep(0.1)
