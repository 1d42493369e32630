"""Gets its OAuth token once, at the start, and hands the same token to the client whenever that asks."""

import contextlib
import json
import os
import time
from urllib.parse import urlencode
from urllib.request import urlopen

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

form = {
    "grant_type": "client_credentials",
    "client_id": os.environ["OAUTH_CLIENT_ID"],
    "client_secret": os.environ["OAUTH_CLIENT_SECRET"],
}
response = json.load(urlopen(os.environ["OAUTH_TOKEN_URL"], urlencode(form).encode()))


def token(_: str) -> tuple[str, float]:
    return response["access_token"], time.time() + response["expires_in"]


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


connection = {
    "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": os.environ["KAFKA_CA_FILE"],
    "sasl.mechanism": "OAUTHBEARER",
    "oauth_cb": token,
}
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({**connection, **group})
producer = Producer({**connection, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        with contextlib.suppress(KafkaException):  # the next commit covers these records too
            consumer.commit(asynchronous=False)
